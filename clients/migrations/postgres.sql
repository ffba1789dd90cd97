-- Applies the outbox migrations that the database does not have yet. It is one statement, so every driver can run it.
do $outbox_script$
declare
  -- The tables that relays use, in locking order.
  v_tables text := 'outbox_queues outbox_claims outbox_tasks outbox_blocked_keys outbox_changed_keys outbox_acked outbox_tries outbox_snoozes outbox_ages outbox_action_events outbox_actions outbox_action_selection outbox_relays outbox_limits outbox_schedules outbox_schedule_definitions outbox_schedule_runs outbox_sources outbox_source_rows outbox_source_fan_out outbox_identity outbox_forms';
  -- The relations for customers' webhooks, which are locked after those tables.
  v_webhook_relations text := 'outbox_deliveries outbox_endpoints';
  -- A migration without SQL installs the functions.
  v_migrations cursor (applied bigint[]) for select * from (values
    (null::bigint, null::text, null::boolean, null::text, null::text)
    , (1, '0001_outbox', true, v_tables, $outbox_sql${include migrations/postgres/0001_outbox.sql}$outbox_sql$)
    , (2, '0002_functions', false, '', null)
    , (3, '0003_functions', false, '', null)
    , (4, '0004_functions', false, '', null)
    , (5, '0005_functions', false, '', null)
    , (6, '0006_functions', false, '', null)
    , (7, '0007_functions', false, '', null)
    , (8, '0008_functions', false, '', null)
    , (9, '0009_functions', false, '', null)
    , (10, '0010_functions', false, '', null)
    , (11, '0011_functions', false, '', null)
    , (12, '0012_functions', false, '', null)
    , (13, '0013_operate', false, v_tables, $outbox_sql${include migrations/postgres/0013_operate.sql}$outbox_sql$)
    , (14, '0014_functions', false, '', null)
    , (15, '0015_triggers', false, v_tables, $outbox_sql${include migrations/postgres/0015_triggers.sql}$outbox_sql$)
    , (16, '0016_functions', false, '', null)
    , (17, '0017_bookkeeping', false, 'outbox_tries outbox_actions', $outbox_sql${include migrations/postgres/0017_bookkeeping.sql}$outbox_sql$)
    , (18, '0018_manual_changes', false, v_tables, $outbox_sql${include migrations/postgres/0018_manual_changes.sql}$outbox_sql$)
    , (19, '0019_functions', false, '', null)
    , (20, '0020_functions', false, '', null)
    , (21, '0021_jobs', false, 'outbox_queues outbox_claims', $outbox_sql${include migrations/postgres/0021_jobs.sql}$outbox_sql$)
    , (22, '0022_functions', false, '', null)
    , (23, '0023_functions', false, '', null)
    , (24, '0024_durable_actions', false, v_tables, $outbox_sql${include migrations/postgres/0024_durable_actions.sql}$outbox_sql$)
    , (25, '0025_functions', false, '', null)
    , (26, '0026_functions', false, '', null)
    , (27, '0027_limits_and_schedules', false, 'outbox_queues', $outbox_sql${include migrations/postgres/0027_limits_and_schedules.sql}$outbox_sql$)
    , (28, '0028_functions', false, '', null)
    , (29, '0029_running_keys', false, 'outbox_queues outbox_claims outbox_blocked_keys', $outbox_sql${include migrations/postgres/0029_running_keys.sql}$outbox_sql$)
    , (30, '0030_reused_ids', false, 'outbox_action_events outbox_action_selection', $outbox_sql${include migrations/postgres/0030_reused_ids.sql}$outbox_sql$)
    , (31, '0031_functions', false, '', null)
    , (32, '0032_functions', false, '', null)
    , (33, '0033_rate_burst', false, 'outbox_limits', $outbox_sql${include migrations/postgres/0033_rate_burst.sql}$outbox_sql$)
    , (34, '0034_schedule_state', false, v_tables, $outbox_sql${include migrations/postgres/0034_schedule_state.sql}$outbox_sql$)
    , (35, '0035_functions', false, '', null)
    , (36, '0036_snoozes', false, 'outbox_tries', $outbox_sql${include migrations/postgres/0036_snoozes.sql}$outbox_sql$)
    , (37, '0037_functions', false, '', null)
    , (38, '0038_routing', false, '', $outbox_sql${include migrations/postgres/0038_routing.sql}$outbox_sql$)
    , (39, '0039_deferred_blocks', false, 'outbox_queues', $outbox_sql${include migrations/postgres/0039_deferred_blocks.sql}$outbox_sql$)
    , (40, '0040_functions', false, '', null)
    , (41, '0041_bounded_claims', false, 'outbox_queues outbox_claims outbox_blocked_keys', $outbox_sql${include migrations/postgres/0041_bounded_claims.sql}$outbox_sql$)
    , (42, '0042_functions', false, '', null)
    , (43, '0043_no_deferred_blocks', false, 'outbox_queues outbox_claims outbox_blocked_keys', $outbox_sql${include migrations/postgres/0043_no_deferred_blocks.sql}$outbox_sql$)
    , (44, '0044_functions', false, '', null)
    , (45, '0045_functions', false, '', null)
    , (46, '0046_functions', false, '', null)
    , (47, '0047_endpoint_lines', false, 'outbox_tasks outbox_deliveries outbox_endpoints', $outbox_sql${include migrations/postgres/0047_endpoint_lines.sql}$outbox_sql$)
    , (48, '0048_functions', false, '', null)
    , (49, '0049_attempt_workers', false, 'outbox_tries', $outbox_sql${include migrations/postgres/0049_attempt_workers.sql}$outbox_sql$)
    , (50, '0050_functions', false, '', null)
    , (51, '0051_time_ordered_ids', false, 'outbox_tasks', $outbox_sql${include migrations/postgres/0051_time_ordered_ids.sql}$outbox_sql$)
    , (52, '0052_functions', false, '', null)
    , (53, '0053_restricted_view', false, 'outbox_claims', $outbox_sql${include migrations/postgres/0053_restricted_view.sql}$outbox_sql$)
    , (54, '0054_functions', false, '', null)
    , (55, '0055_functions', false, '', null)
    , (56, '0056_ages', false, v_tables, $outbox_sql${include migrations/postgres/0056_ages.sql}$outbox_sql$)
    , (57, '0057_functions', false, '', null)
    , (58, '0058_functions', false, '', null)
    , (59, '0059_sources', false, '', $outbox_sql${include migrations/postgres/0059_sources.sql}$outbox_sql$)
    , (60, '0060_functions', false, '', null)
    , (61, '0061_limit_overrides', false, 'outbox_queues', $outbox_sql${include migrations/postgres/0061_limit_overrides.sql}$outbox_sql$)
    , (62, '0062_functions', false, '', null)
    , (63, '0063_functions', false, '', null)
    , (64, '0064_source_rows', false, '', $outbox_sql${include migrations/postgres/0064_source_rows.sql}$outbox_sql$)
    , (65, '0065_functions', false, '', null)
    , (66, '0066_functions', false, '', null)
    , (67, '0067_functions', false, '', null)
    , (68, '0068_identity', false, '', $outbox_sql${include migrations/postgres/0068_identity.sql}$outbox_sql$)
    , (69, '0069_commit_order', false, 'outbox_tasks', $outbox_sql${include migrations/postgres/0069_commit_order.sql}$outbox_sql$)
    , (70, '0070_urgent_jobs', false, 'outbox_tasks', $outbox_sql${include clients/migrations/0070_urgent_jobs.sql}$outbox_sql$)
    , (71, '0071_functions', false, '', null)
    , (72, '0072_forms', false, '', $outbox_sql${include migrations/postgres/0072_forms.sql}$outbox_sql$)
    , (73, '0073_failed_at', false, 'outbox_tasks', $outbox_sql${include clients/migrations/0073_failed_at.sql}$outbox_sql$)
    , (74, '0074_functions', false, '', null)
    , (75, '0075_unused_functions', false, '', $outbox_sql${include migrations/postgres/0075_unused_functions.sql}$outbox_sql$)
    , (76, '0076_functions', false, '', null)
    , (77, '0077_functions', false, '', null)
    , (78, '0078_functions', false, '', null)
  ) m (version, name, breaking, locks, sql) where version is not null and version <> all(applied) order by version;
  v_functions_sql text := $outbox_sql${include migrations/postgres/functions/**/*.sql}$outbox_sql$;
  v_schema_version_sql text := $outbox_sql${include crates/outbox-postgres/src/sql/migrations/schema_version.sql}$outbox_sql$;
  v_api_roles_sql text := $outbox_sql${include crates/outbox-postgres/src/sql/migrations/api_roles.sql}$outbox_sql$;
  v_migrations_lock_sql text := $outbox_sql${include crates/outbox-postgres/src/sql/migrations/migrations_lock.sql}$outbox_sql$;
  v_functions_before_sql text := $outbox_sql${include crates/outbox-postgres/src/sql/migrations/functions_before.sql}$outbox_sql$;
  v_data_api_before_sql text := $outbox_sql${include crates/outbox-postgres/src/sql/migrations/data_api_before.sql}$outbox_sql$;
  v_migrations_table_sql text := $outbox_sql${include crates/outbox-postgres/src/sql/migrations/migrations_table.sql}$outbox_sql$;
  v_migrations_lock_tables_sql text := $outbox_sql${include crates/outbox-postgres/src/sql/migrations/migrations_lock_tables.sql}$outbox_sql$;
  v_migrations_before_sql text := $outbox_sql${include crates/outbox-postgres/src/sql/migrations/migrations_before.sql}$outbox_sql$;
  v_functions_after_sql text := $outbox_sql${include crates/outbox-postgres/src/sql/migrations/functions_after.sql}$outbox_sql$;
  v_migrations_after_sql text := $outbox_sql${include crates/outbox-postgres/src/sql/migrations/migrations_after.sql}$outbox_sql$;
  v_data_api_after_sql text := $outbox_sql${include crates/outbox-postgres/src/sql/migrations/data_api_after.sql}$outbox_sql$;
begin
{include crates/outbox-postgres/src/sql/migrations/apply_missing.sql}
end $outbox_script$;

-- Applies the outbox migrations that the database does not have yet. It is one statement, so every driver can run it.
do $outbox_script$
declare
  -- The tables that relays use, in locking order.
  v_tables text := 'outbox_queues outbox_claims outbox_tasks outbox_blocked_keys outbox_changed_keys outbox_acked outbox_tries '
    'outbox_snoozes outbox_ages outbox_action_events outbox_actions outbox_action_selection outbox_relays outbox_limits '
    'outbox_schedules outbox_schedule_definitions outbox_schedule_runs';
  -- The relations for customers' webhooks, which are locked after those tables.
  v_webhook_relations text := 'outbox_deliveries outbox_endpoints';
  -- A migration without SQL installs the functions.
  v_migrations cursor (applied bigint[]) for select * from (values
    (null::bigint, null::text, null::boolean, null::text, null::text)
    , (1, '0001_outbox', true, v_tables, $outbox_sql${include migrations/postgres/0001_outbox.sql}$outbox_sql$)
    , (2, '0002_claim', false, v_tables, $outbox_sql${include migrations/postgres/0002_claim.sql}$outbox_sql$)
    , (3, '0003_claim_unordered', false, v_tables, $outbox_sql${include migrations/postgres/0003_claim_unordered.sql}$outbox_sql$)
    , (4, '0004_settle', false, v_tables, $outbox_sql${include migrations/postgres/0004_settle.sql}$outbox_sql$)
    , (5, '0005_sweep', false, v_tables, $outbox_sql${include migrations/postgres/0005_sweep.sql}$outbox_sql$)
    , (6, '0006_operate', false, v_tables, $outbox_sql${include migrations/postgres/0006_operate.sql}$outbox_sql$)
    , (7, '0007_enqueue', false, v_tables, $outbox_sql${include migrations/postgres/0007_enqueue.sql}$outbox_sql$)
    , (8, '0008_wake_up', false, v_tables, $outbox_sql${include migrations/postgres/0008_wake_up.sql}$outbox_sql$)
    , (9, '0009_guard', false, v_tables, $outbox_sql${include migrations/postgres/0009_guard.sql}$outbox_sql$)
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
  ) m (version, name, breaking, locks, sql) where version is not null and version <> all(applied) order by version;
  v_functions text := $outbox_sql${include migrations/postgres/functions/**/*.sql}$outbox_sql$;
  v_select_version text := $outbox_sql${include crates/outbox-postgres/src/sql/migrations/schema_version.sql}$outbox_sql$;

  v_version bigint; v_first bigint; v_last bigint;
  v_give_up_at timestamptz := clock_timestamp() + interval '2 minutes';
  v_check_function_bodies text := current_setting('check_function_bodies');
  v_has_lock boolean; v_existing name[]; v_applied bigint[] := '{}'; v_locks text[]; v_has_functions boolean; v_names text;
begin
  loop
    execute $outbox_sql${include crates/outbox-postgres/src/sql/migrations/migrations_lock.sql}$outbox_sql$ into v_has_lock;
    v_existing := array(select relname from pg_catalog.pg_class c join pg_catalog.pg_namespace n on n.oid = c.relnamespace
      where nspname = {schema_literal} and relname in ('outbox_migrations', 'outbox_tasks'));
    if 'outbox_migrations' = any(v_existing) then
      execute v_select_version into v_version;
      v_applied := array(select version from {schema}.outbox_migrations where version <= v_version);
    end if;
    if v_applied = '{}' and 'outbox_tasks' = any(v_existing) then
      raise exception 'cannot migrate: the schema % has a table outbox_tasks, but no migrations are recorded. If the schema was '
        'copied without its data, run `outbox migrate up`. If the table is your own, use another schema', {schema_literal};
    end if;
    if {after} > all(v_applied || 0::bigint) then
      raise exception 'cannot migrate: this script starts after migration {after}, which the schema % does not have. '
        'Create the script without `after`', {schema_literal};
    end if;

    v_first := null;
    v_locks := null;
    v_has_functions := false;
    for migration in v_migrations(v_applied) loop
      v_first := coalesce(v_first, migration.version);
      v_last := migration.version;
      v_locks := v_locks || string_to_array(migration.locks, ' ');
      v_has_functions := v_has_functions or migration.sql is null;
    end loop;
    if not found then return; end if;
    exit when v_has_lock;
    if clock_timestamp() > v_give_up_at then
      raise exception 'cannot migrate: another process has been migrating the schema % for 2 minutes. Migrate again when it has '
        'finished', {schema_literal} using errcode = 'lock_not_available';
    end if;
    perform pg_sleep(0.1);
  end loop;

  if v_has_functions then
    select string_agg(substring(definition from '[.](outbox_[a-z0-9_]+)[(]'), ' ') into v_names
    from unnest((string_to_array(v_functions, 'create or replace function '))[2 :]) definition;
    execute replace($outbox_sql${include crates/outbox-postgres/src/sql/migrations/functions_before.sql}$outbox_sql$, '{functions}', v_names);
  end if;
  if v_applied = '{}' then
    execute $outbox_sql${include crates/outbox-postgres/src/sql/migrations/migrations_table.sql}$outbox_sql$;
  elsif v_locks <> '{}' then
    execute replace($outbox_sql${include crates/outbox-postgres/src/sql/migrations/migrations_lock_tables.sql}$outbox_sql$, '{tables}', (
      select string_agg(relname, ' ' order by place)
      from unnest(string_to_array(v_tables || ' ' || v_webhook_relations, ' ')) with ordinality as listed (relname, place)
      where relname = any(v_locks)));
  end if;
  execute replace(replace(replace($outbox_sql${include crates/outbox-postgres/src/sql/migrations/migrations_before.sql}$outbox_sql$,
    '{first}', v_first::text), '{last}', v_last::text), '{schema_version}', v_select_version);
  for migration in v_migrations(v_applied) loop
    if migration.sql is not null then execute migration.sql; end if;
    insert into {schema}.outbox_migrations (version, name, breaking) values (migration.version, migration.name, migration.breaking);
  end loop;
  if v_has_functions then
    -- The functions are in alphabetical order, so one can call another that does not exist yet.
    perform set_config('check_function_bodies', 'off', true);
    execute v_functions;
    execute replace(replace($outbox_sql${include crates/outbox-postgres/src/sql/migrations/functions_after.sql}$outbox_sql$,
      '{functions}', v_names), '{tables}', v_tables);
  end if;
  execute replace(replace($outbox_sql${include crates/outbox-postgres/src/sql/migrations/migrations_after.sql}$outbox_sql$,
    '{last}', v_last::text), '{schema_version}', v_select_version);
  perform set_config('check_function_bodies', v_check_function_bodies, true);
end $outbox_script$;

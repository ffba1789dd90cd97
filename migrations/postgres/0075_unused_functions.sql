-- Drops the functions that neither version 0.1.4 nor a later one calls. The signatures are exact, because a pattern could match an
-- application's function.
do $outbox$
declare
  v_signature text; v_function regprocedure;
  v_is_upgrade boolean := to_regproc(format('%I.outbox_claim_v1', {schema_literal})) is not null;
begin
  foreach v_signature in array array[
    -- Functions that a database of version 0.1.4 has.
    'outbox_actions_v1(bigint)',
    'outbox_claim_as_rows_v1(bool, text, bigint, text, bigint, int, bigint, bool, bigint, timestamptz, xid8[], bigint[], '
      'timestamptz[], bigint, bool, int, int, int)',
    'outbox_claim_unordered_v1(text, bigint, text, bigint, int, bigint, bool, bigint, timestamptz, xid8[], bigint[], '
      'timestamptz[])',
    'outbox_claim_v1(text, bigint, text, bigint, int, bigint, bool, bigint, timestamptz, xid8[], bigint[], timestamptz[], '
      'bigint, bool, int)',
    'outbox_claim_v2(text, bigint, text, bigint, int, bigint, bool, bigint, timestamptz, xid8[], bigint[], timestamptz[], '
      'bigint, bool, int, int, int)',
    'outbox_claim_v3(text, bool, bool, bool, bigint, text, bigint, text, int, int, int, bigint, bool, text, bigint, '
      'timestamptz, bigint, timestamptz, xid8[], bigint[], timestamptz[], bigint)',
    'outbox_discard_failed_v1(uuid[], text, text)',
    'outbox_failed_v1(uuid[], text, bigint, bigint)',
    'outbox_find_events_v1(text, text, text[], text, text, text, text, timestamptz, timestamptz, bigint, bigint)',
    'outbox_fire_schedule_v1(text, timestamptz, bool, uuid, text, text, json, json)',
    'outbox_guard()',
    'outbox_lease_jobs_v1(text, bigint, text, tid[], text[], bigint[], bool, bool)',
    'outbox_lock_failed_v1(uuid[], text)',
    'outbox_past_is_ready()',
    'outbox_recover_orphans_v1(text, bigint)',
    'outbox_retry_failed_v1(uuid[], text)',
    'outbox_schedules_v1()',
    'outbox_set_limits_v1(text, bigint, bigint, int)',
    'outbox_settle_v1(text, bigint, bool, bool, bool, bigint, tid[], int, tid[], text[], tid[], tid[], text[], bigint[], text[])',
    'outbox_split_v1(text, bigint, bigint, uuid[], bool, bigint)',
    'outbox_wake_up()',
    -- Helpers that only a database which was created before 0.1.4 can have. Some share their name with a current helper.
    'outbox_claim_candidates_v1(text, bigint, timestamptz, tid[], int, int, text, bool, bool)',
    'outbox_claim_check_cursor_v1(bool, text, bigint, timestamptz, bigint, timestamptz, xid8[], bigint[], timestamptz[], bigint)',
    'outbox_claim_fast_jobs_v1(text, bigint, record, bigint, timestamptz, xid8[], bigint[], timestamptz[], bigint, bool, '
      'int8range[])',
    'outbox_claim_fast_path_v1(text, record, bigint, timestamptz, bigint[], timestamptz[])',
    'outbox_claim_find_block_v1(text, text, text, bigint, bool, bool)',
    'outbox_claim_followers_v1(text, bigint, bool, int, int, int)',
    'outbox_claim_followers_v2(text, bigint, bool, int, int, int, bigint)',
    'outbox_claim_general_path_v1(text, record, bigint, timestamptz, xid8[], bigint[], timestamptz[], bigint, '
      '%1$I.outbox_blocked_keys[], bigint, bool)',
    'outbox_claim_general_path_v1(text, record, record, bool, bool, tid[])',
    'outbox_claim_lock_queue_v1(text, int)',
    'outbox_claim_park_busy_v1(text, tid[], int)',
    'outbox_claim_park_v1(text, tid[], tid[], bigint, bool)',
    'outbox_claim_park_v1(text, tid[], tid[], bool)',
    'outbox_claim_per_key_plan_v1(text, tid[], int, bigint, int, bigint)',
    'outbox_claim_per_key_v1(text, int, bigint, bool, bigint, timestamptz, xid8[], bigint[], timestamptz[], int, bigint)',
    'outbox_claim_per_key_v1(text, record, bool, text, int, bigint, tid[], bigint)',
    'outbox_claim_plan_v1(bigint, int, bool, bool, int, int, int, bigint)',
    'outbox_claim_scan_v1(text, record, bigint, timestamptz, xid8[], bigint[], timestamptz[], bigint, '
      '%1$I.outbox_blocked_keys[], bool, record, bool)',
    'outbox_claim_scan_v1(text, record, record, bool, record, tid[], bool)',
    'outbox_claim_select_ordered_v1(text, record, bool, text, int, bigint, bool, int, int, bool)',
    'outbox_claim_select_unordered_v1(text, record, bool, text, int, bigint, bool, record)',
    'outbox_claim_unlocked_v1(text, tid[])',
    'outbox_claim_unordered_scan_v1(text, int, bigint, bool, bigint, timestamptz, xid8[], bigint[], timestamptz[], bool)',
    'outbox_claim_unordered_scan_v1(text, record, text, int, bigint, tid[], float8)',
    'outbox_claim_walk_v1(text, record, bigint, bigint, bool, bool)',
    'outbox_claim_watch_list_v1(pg_snapshot, xid8, bigint, timestamptz, xid8[], bigint[], timestamptz[])',
    'outbox_complete_jobs_v1(uuid[], bigint[], text[])',
    'outbox_create_deferred_blocks_v1(text)',
    'outbox_find_retries_v1(text, timestamptz, timestamptz, int, bigint)',
    'outbox_mark_claimed_v1(text, bigint, tid[])',
    'outbox_next_due_us_v1(text)',
    'outbox_release_failed_heads_v1(text)',
    'outbox_release_unlisted_v1(text)',
    'outbox_set_ordering_v1(text, bool)',
    'outbox_try_lock_jobs_v1(tid[], int)',
    'outbox_try_lock_rows_v1(text, tid[])']
  loop
    v_function := to_regprocedure(format('%1$I.' || v_signature, {schema_literal}));
    -- In a new installation, functions with these common names belong to the application.
    continue when v_function is null or (not v_is_upgrade and v_signature in ('outbox_guard()', 'outbox_wake_up()'));
    begin
      execute format('drop function %s', v_function);
    exception when insufficient_privilege or dependent_objects_still_exist then
      raise warning 'cannot drop the unused function %: %. The outbox works without this step. To finish it, remove any objects '
        'that depend on the function, and have its owner run: DROP FUNCTION %', v_function, sqlerrm, v_function;
    end;
  end loop;
end $outbox$;

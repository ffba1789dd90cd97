-- Deletes at most p_limit rows of the queue whose retention period has passed, and returns their number. p_failed_keep_ms is the
-- period for dead letters, or NULL to keep them. p_keep_ms is the period for all other settled rows.
--
-- `outbox forget` finishes with this function if a full batch of outbox_purge_v2 deletes nothing. After a full batch of locked
-- rows, that function skips the other rows with the same settled_at. Version 0.1.4 also calls this one during a rolling upgrade.
create or replace function {schema}.outbox_purge_v1(p_queue text, p_keep_ms bigint, p_failed_keep_ms bigint, p_limit int)
  returns bigint language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set jit = off
as $outbox$
declare v_rows tid[]; v_dead_letter_count bigint; v_deleted_count bigint := 0;
begin
  perform set_config('synchronous_commit', 'off', true);
  v_rows := {schema}.outbox_expired_rows_v1(p_queue, now() - p_keep_ms * interval '1 ms', false, p_limit);
  delete from {schema}.outbox_tasks where ctid = any(v_rows) and status in ('PUBLISHED', 'FAILED');
  get diagnostics v_deleted_count = row_count;
  if v_deleted_count < cardinality(v_rows) then
    -- The remaining rows are undelivered, but have a settled_at because they were written without the trigger. This update fires
    -- the trigger, which requeues them.
    update {schema}.outbox_tasks set status = status where ctid = any(v_rows);
  end if;

  if v_deleted_count < p_limit and p_failed_keep_ms is not null and exists (
      select from {schema}.outbox_tasks
      where queue = p_queue and failed_at is not null and failed_at < now() - p_failed_keep_ms * interval '1 ms'
        and status in ('PUBLISHED', 'FAILED')) then
    -- Deleting a dead letter that blocks its key unblocks the key, which requires the lock on the queue's row.
    perform from {schema}.outbox_queues where queue = p_queue for update;
    v_rows := {schema}.outbox_expired_rows_v1(p_queue, now() - p_failed_keep_ms * interval '1 ms', true, p_limit - v_deleted_count);
    with deleted_rows as (
      delete from {schema}.outbox_tasks where ctid = any(v_rows)
      returning aggregate_type as key_type, aggregate_id as key_id, seq),
    unblocked as (
      update {schema}.outbox_blocked_keys b set released = true from deleted_rows
      where b.queue = p_queue and b.aggregate_type = deleted_rows.key_type and b.aggregate_id = deleted_rows.key_id
        and b.hold_after = deleted_rows.seq)
    select count(*) into v_dead_letter_count from deleted_rows;
    v_deleted_count := v_deleted_count + v_dead_letter_count;
  end if;
  return v_deleted_count;
end $outbox$;

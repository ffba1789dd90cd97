-- Deletes at most p_limit rows of the queue that have outlived its retention; p_failed_keep_ms NULL keeps FAILED ones.
create or replace function {schema}.outbox_purge_v1(p_queue text, p_keep_ms bigint, p_failed_keep_ms bigint, p_limit int)
  returns bigint language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set jit = off
as $outbox$
declare v_rows tid[]; v_n bigint; v_done bigint := 0;
begin
  perform set_config('synchronous_commit', 'off', true);
  v_rows := {schema}.outbox_expired_rows_v1(p_queue, now() - p_keep_ms * interval '1 ms', false, p_limit);
  delete from {schema}.outbox_tasks where ctid = any(v_rows) and status in ('PUBLISHED', 'FAILED');
  get diagnostics v_done = row_count;
  if v_done < cardinality(v_rows) then
    -- Undelivered rows with a settled_at, written without the trigger. This update fires it, and it requeues them.
    update {schema}.outbox_tasks set status = status where ctid = any(v_rows);
  end if;

  if v_done < p_limit and p_failed_keep_ms is not null and exists (
      select from {schema}.outbox_tasks
      where queue = p_queue and failed_at is not null and failed_at < now() - p_failed_keep_ms * interval '1 ms'
        and status in ('PUBLISHED', 'FAILED')) then
    -- Where a FAILED row holds its key, its going releases the key.
    perform from {schema}.outbox_queues where queue = p_queue for update;
    v_rows := {schema}.outbox_expired_rows_v1(p_queue, now() - p_failed_keep_ms * interval '1 ms', true, p_limit - v_done);
    with gone as (
      delete from {schema}.outbox_tasks where ctid = any(v_rows)
      returning aggregate_type a, aggregate_id i, seq),
    released as (
      update {schema}.outbox_blocked_keys b set released = true from gone
      where b.queue = p_queue and b.aggregate_type = gone.a and b.aggregate_id = gone.i and b.hold_after = gone.seq)
    select count(*) into v_n from gone;
    v_done := v_done + v_n;
  end if;
  return v_done;
end $outbox$;

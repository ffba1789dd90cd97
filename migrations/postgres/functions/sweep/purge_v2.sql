-- Runs one batch of a retention scan, and deletes at most p_limit rows that are older than p_keep_ms. The periodic sweep of
-- relays and workers calls this function. Unlike outbox_purge_v1, it continues from a position, so rows that must be kept do not
-- add to the cost of later calls. See outbox_expired_rows_v2 for the other parameters and columns.
create or replace function {schema}.outbox_purge_v2(
    p_queue text, p_keep_ms bigint, p_failed boolean, p_settled_at timestamptz, p_type text, p_id text, p_seq bigint, p_limit int,
    out deleted bigint, out rows_read bigint, out next_settled_at timestamptz, out next_type text, out next_id text,
    out next_seq bigint)
  language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set jit = off
as $outbox$
declare v_before timestamptz := now() - p_keep_ms * interval '1 ms'; v_rows tid[];
begin
  select * into v_rows, rows_read, next_settled_at, next_type, next_id, next_seq
  from {schema}.outbox_expired_rows_v2(p_queue, v_before, p_failed, p_settled_at, p_type, p_id, p_seq, p_limit);
  deleted := 0;
  if v_rows = '{}' then return; end if;
  perform set_config('synchronous_commit', 'off', true);
  -- Deleting a dead letter may unblock its key.
  if p_failed then perform from {schema}.outbox_queues where queue = p_queue for update; end if;
  -- Check the rows again while locking them. IS TRUE hides the condition from the planner, which might otherwise prefer an index
  -- scan to fetching the rows by ctid.
  v_rows := array(select ctid from {schema}.outbox_tasks
    where ctid = any(v_rows)
      and (queue = p_queue and case when p_failed then failed_at when failed_at is null then settled_at end < v_before) is true
    for update skip locked);

  with deleted_rows as (
    delete from {schema}.outbox_tasks where ctid = any(v_rows) and status in ('PUBLISHED', 'FAILED')
    returning aggregate_type, aggregate_id, seq),
  unblocked as (
    update {schema}.outbox_blocked_keys set released = true
    where ctid = any(array(
      select (select b.ctid from {schema}.outbox_blocked_keys b
        where b.queue = p_queue and b.aggregate_type = deleted_rows.aggregate_type
          and b.aggregate_id = deleted_rows.aggregate_id and b.hold_after = deleted_rows.seq limit 1)
      from deleted_rows where p_failed)))
  select count(*) into deleted from deleted_rows;
  if deleted < cardinality(v_rows) then
    -- The remaining rows are undelivered, but have a settled_at because they were written without the trigger. This update fires
    -- the trigger, which requeues them.
    update {schema}.outbox_tasks set status = status where ctid = any(v_rows);
  end if;
  if deleted = 0 and next_settled_at = p_settled_at then
    -- Other transactions have locked a whole batch of rows with this time. Leave them to the next scan.
    select min(settled_at) into next_settled_at from {schema}.outbox_tasks
    where queue = p_queue and settled_at > p_settled_at and failed_at is null;
  end if;
end $outbox$;

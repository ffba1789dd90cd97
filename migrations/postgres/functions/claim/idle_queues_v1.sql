-- Returns the positions in p_queues of the queues that may have something to claim, now or within p_ahead. A relay polls all the
-- queues that were idle at their last claim with one call. The function takes no lock and no transaction id, so that even many
-- idle queues cost very little.
--
-- The other parameters are the queues' scan cursors. These arrays have one element per queue:
--
--   p_from            The seq at which the scan of ready rows starts.
--   p_due_from        The available_at at which the scan of due rows starts.
--   p_started         The server's start time, as of the last claim. Current relays pass another time if the epoch has changed.
--
-- These arrays have one element per queue and transaction that was open during the queue's last claim. As in a claim, a
-- transaction that has ended since then may have committed rows before the cursor, so the scans start earlier:
--
--   p_watch_queue     The position of the queue in p_queues.
--   p_watch           The transaction id.
--   p_watch_from      The seq to rescan from once the transaction has ended.
--   p_watch_due_from  The available_at to rescan from once the transaction has ended.
create or replace function {schema}.outbox_idle_queues_v1(
    p_queues text[], p_from bigint[], p_due_from timestamptz[], p_started timestamptz[],
    p_watch_queue bigint[], p_watch bigint[], p_watch_from bigint[], p_watch_due_from timestamptz[], p_ahead interval)
  returns setof bigint language plpgsql stable
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set enable_mergejoin = off
  set enable_sort = off set jit = off
as $outbox$
declare v_last_seq bigint;
begin
  select case when is_called then last_value else 0 end into v_last_seq from {schema}.outbox_tasks_seq_seq;
  return query
    with ended as materialized (
      select watching_queue, min(rescan_from) as rescan_from, min(rescan_due_from) as rescan_due_from
      from unnest(p_watch_queue, p_watch, p_watch_from, p_watch_due_from)
        watched (watching_queue, transaction_id, rescan_from, rescan_due_from)
      where pg_visible_in_snapshot(transaction_id::text::xid8, pg_current_snapshot()) group by watching_queue)
    select queue_number
    from unnest(p_queues, p_from, p_due_from, p_started) with ordinality
        idle (queue_name, seq_from, due_from, server_started, queue_number)
      left join ended on watching_queue = queue_number
      cross join lateral (
        select least(seq_from, rescan_from) as seq_start, least(due_from, rescan_due_from) as due_start offset 0) scan_start
    -- Truncating the table, a crash and setting the clock back all invalidate a scan cursor.
    where seq_from > v_last_seq + 1 or server_started <> pg_postmaster_start_time() or due_from > now()
      -- These two subqueries avoid EXISTS, for which the planner might scan the index outbox_parked.
      or (select seq from {schema}.outbox_tasks
        where queue = queue_name and seq >= seq_start and settled_at is null and available_at is null and status = 'PENDING'
        order by seq limit 1) is not null
      or (select seq from {schema}.outbox_tasks
        where queue = queue_name and settled_at is null and available_at < 'infinity' and available_at >= due_start
          and available_at <= now() + p_ahead and status = 'PENDING'
        order by available_at, seq limit 1) is not null
      or exists (select from {schema}.outbox_blocked_keys where queue = queue_name and released)
      or {schema}.outbox_has_changed_keys_v1(queue_name, due_start)
      or not exists (select from {schema}.outbox_queues where queue = queue_name and not paused);
end $outbox$;

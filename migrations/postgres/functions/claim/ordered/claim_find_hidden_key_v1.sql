-- Internal. Decides whether a larger window would help a claim of events. It would not if the window already has all keys of the
-- backlog, because their later rows wait for the same rows in flight.
--
-- A key is hidden if it has a PENDING ready row, no block in p_blocks, and no row among the first p_window_rows ready rows from
-- p_window_from. Each call searches up to p_max_rows rows for one. is_unfinished means that it found none, and has rows left to read.
-- is_overdue means that hidden keys have kept it from reaching the end of the queue by restart_at.
--
-- For a slow sink, the search reports an overdue key instead of starting again. The backlog is then parked before other keys arrive.
--
-- search_from has the search's state under the name `key`. The state is only a hint, and does not affect the order.
--   from        The seq at which the search continues. It stops at a hidden key, and so passes the other rows once.
--   has_ended   Whether the search has reached the end of the queue. It then reads only new rows, until restart_at.
--   restart_at  When it starts again, because a row may have committed late or a key may have left the window.
create or replace function {schema}.outbox_claim_find_hidden_key_v1(
    p_queue text, p_plan record, p_window_from bigint, p_window_rows int, p_max_rows int, p_blocks {schema}.outbox_blocked_keys[],
    inout search_from jsonb, out is_found boolean, out is_unfinished boolean, out is_overdue boolean)
  language plpgsql
as $outbox$
declare
  c_min_restart_delay constant interval := '250 ms';
  c_restart_delay_per_row constant interval := '10 us'; -- About 20 times as long as it takes to read the row.
  -- Whether the sink is so slow that parking a backlog adds little to its cost. A fast one with many keys also gets few rows per key.
  v_is_slow boolean := p_plan.spreads and p_plan.max_key_rows <= p_plan.batch_size / 32 and p_plan.max_rows < p_plan.batch_size / 2;
  v_from bigint := search_from -> 'key' ->> 'from';
  v_has_ended boolean := search_from -> 'key' ->> 'has_ended';
  v_restart_at timestamptz := search_from -> 'key' ->> 'restart_at';
  v_passed_count int;
begin
  if v_from is null or v_has_ended and v_restart_at <= now() then
    if v_is_slow and v_has_ended then is_found := true; is_overdue := true; is_unfinished := false; return; end if;
    v_from := 0; v_restart_at := now() + c_min_restart_delay;
  end if;
  with page as materialized ( -- The page is read only as far as it is needed.
    select seq, status = 'PENDING' and (aggregate_type, aggregate_id) not in (
        (select aggregate_type, aggregate_id from {schema}.outbox_tasks
          where queue = p_queue and seq >= p_window_from and settled_at is null and available_at is null
          order by seq limit p_window_rows)
        union all select aggregate_type, aggregate_id from unnest(p_blocks)) as is_hidden
    from {schema}.outbox_tasks
    where queue = p_queue and seq >= greatest(v_from, p_window_from) and settled_at is null and available_at is null
    order by seq limit p_max_rows)
  select * into is_found, v_from, v_passed_count from (
    select true, seq, 0 from page where is_hidden
    union all select false, coalesce(max(seq) + 1, v_from), count(*) from page
    limit 1) next_position;
  is_unfinished := v_passed_count = p_max_rows;
  is_overdue := v_restart_at <= now();
  if not v_is_slow then v_restart_at := v_restart_at + v_passed_count * c_restart_delay_per_row; end if;
  search_from := search_from || jsonb_build_object('key', jsonb_build_object('from', v_from,
    'has_ended', not (is_found or is_unfinished), 'restart_at', v_restart_at));
end $outbox$;

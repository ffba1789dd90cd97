-- Internal. Scans an ordered queue in any state. It repeats the walk and the scan with a growing window until it has found enough
-- claimable rows, and then parks the rows that have to wait. p_has_blocks is whether the queue has any block, and p_retries come
-- from outbox_find_due_rows_v1. The result is that of the last outbox_claim_scan_v1.
create or replace function {schema}.outbox_claim_general_path_v1(
    p_queue text, p_plan record, p_cursor record, p_retries tid[], p_has_blocks boolean, p_failed_blocks boolean)
  returns record language plpgsql
as $outbox$
declare
  c_max_locked_rows constant int := 50000;
  c_max_distant_rows constant int := 2048;
  c_max_skips_per_claimed_row constant int := 8;
  c_pause_per_read constant interval := '30 us';
  c_max_pause constant interval := '1 s';
  v_first_window_rows int := p_plan.window_rows;
  v_first_in_flight_count bigint;
  v_locked_rows int := 0; -- The room that the limits have gained for rows that wait for a lock.
  v_added_rows int;
  v_has_grown boolean := false;
  v_walk record;
  v_scan record;
  v_may_hide_turn boolean;
  v_blocks {schema}.outbox_blocked_keys[];
  v_has_only_ready_events boolean := false;
  v_search record;
  v_is_search_overdue boolean := false;
  v_parks_backlog boolean;
  v_parked_count int;
begin
  loop
    v_walk := {schema}.outbox_claim_walk_v1(p_queue, p_plan, p_cursor, p_has_blocks, p_failed_blocks);
    v_scan := {schema}.outbox_claim_scan_v1(p_queue, p_plan, p_cursor, p_has_blocks, v_walk, p_retries,
      p_followers_go_last => v_has_grown and not p_plan.spreads, p_tries_locks => v_locked_rows > 0);
    if v_scan.is_stale then return v_scan; end if;
    v_first_in_flight_count := coalesce(v_first_in_flight_count, v_scan.ready_in_flight_count);

    -- Trying the locks of all candidates is expensive, so that starts only when the claim has met a locked row.
    -- The rows that wait for a lock then count toward no limit.
    if v_scan.has_more and v_locked_rows < least(v_scan.locked_count, c_max_locked_rows)
        or v_locked_rows = 0 and not {schema}.outbox_try_lock_rows_v1(v_scan.rows_to_lock) then
      v_added_rows := least(greatest(3 * v_scan.locked_count, p_plan.batch_size), c_max_locked_rows) - v_locked_rows;
      v_locked_rows := v_locked_rows + v_added_rows;
      p_plan.window_rows := p_plan.window_rows + v_added_rows;
      p_plan.max_window_rows := p_plan.max_window_rows + v_added_rows;
      p_plan.total_followers := p_plan.total_followers + v_added_rows;
      continue;
    end if;

    -- Stop if there are enough claimable rows, unless a window full of unclaimable rows may hide those whose turn it is.
    -- Distant rows do not count, because they are made ready below.
    v_may_hide_turn := not v_scan.turn_has_rows and p_plan.window_rows <= case p_plan.turn
      when 'ready' then v_scan.ready_count when 'due' then v_scan.due_count - v_scan.distant_count else 0 end;
    exit when v_scan.claimable_count >= p_plan.min_claimable and not v_may_hide_turn;
    exit when p_plan.window_rows >= p_plan.max_window_rows;
    -- Stop if higher limits would find nothing new. In a claim that spreads, followers can reach their total and still be
    -- unclaimable, because their keys have ready rows in flight.
    exit when not v_scan.window_is_full
      and not (v_walk.more and p_plan.key_followers < p_plan.max_key_followers)
      and not (p_plan.spreads and cardinality(v_walk.followers) >= p_plan.total_followers);
    -- Stop if there is a batch of rows to park. Later claims skip those rows, so reading further would only repeat work.
    exit when p_plan.spreads and v_has_grown
      and coalesce(cardinality(v_scan.blocked_rows), 0) + coalesce(cardinality(v_scan.backlog), 0) >= p_plan.batch_size;
    -- Stop if the window hides no key. The search finds only ready rows, so due rows and followers always need a larger window.
    if not v_has_grown and not p_plan.is_jobs and v_scan.due_count = 0 then
      v_blocks := case when p_has_blocks then {schema}.outbox_claim_list_blocks_v1(p_queue, p_cursor.block_from) else '{}' end;
      v_has_only_ready_events := v_blocks is not null and not exists (select from unnest(v_blocks) where released);
      if v_has_only_ready_events and v_scan.blocked_rows is null then
        v_search := {schema}.outbox_claim_find_hidden_key_v1(
          p_queue, p_plan, v_scan.next_from, p_plan.window_rows, p_plan.max_window_rows, v_blocks, p_cursor.search_from);
        p_cursor.search_from := v_search.search_from;
        v_scan.search_from := v_search.search_from; v_scan.is_searching := v_search.is_unfinished;
        exit when not v_search.is_found;
        v_is_search_overdue := v_search.is_overdue;
      end if;
    end if;

    v_has_grown := true;
    p_plan.window_rows := least(4 * p_plan.window_rows, p_plan.max_window_rows);
    p_plan.key_followers := p_plan.max_key_followers;
    p_plan.total_followers := case when p_plan.spreads then p_plan.window_rows else p_plan.batch_size + v_locked_rows end;
    -- A larger window has more blocked rows, and every later claim would have to read those that are not parked.
    p_plan.max_parked := greatest(p_plan.max_parked, 4 * p_plan.batch_size);
  end loop;

  v_parks_backlog := p_plan.spreads and v_has_grown and v_scan.backlog is not null;
  if v_parks_backlog and v_has_only_ready_events then
    -- With keys in random order, one of them is sometimes just beyond the first window. That justifies parking only if it lasts.
    v_parks_backlog := v_is_search_overdue or ({schema}.outbox_claim_find_hidden_key_v1(
      p_queue, p_plan, v_scan.next_from, 2 * v_first_window_rows, p_plan.window_rows, v_blocks, p_cursor.search_from)).is_found;
  elsif not p_plan.spreads and v_has_grown and (v_scan.ready_in_flight_count < v_first_in_flight_count
      or v_scan.ready_count - v_scan.ready_in_flight_count - v_scan.claimable_count
        > c_max_skips_per_claimed_row * coalesce(cardinality(v_scan.batch), 0)) then
    -- A regular batch parks no backlog, so the next claim would skip the same rows again. End the search for a while instead.
    -- If a batch was settled during the scans, the last one has skipped nothing, but waiting would have been cheaper.
    v_scan.search_from := v_scan.search_from || jsonb_build_object('key', jsonb_build_object('from', 9223372036854775807,
      'has_ended', true, 'restart_at', clock_timestamp() + least(v_scan.ready_count * c_pause_per_read, c_max_pause)));
  end if;

  -- Park the rows that wait for a blocking event or for followers, and the backlog of busy keys.
  if v_scan.blocked_rows is not null then
    v_parked_count := {schema}.outbox_claim_park_v1(p_queue, v_scan.blocked_rows, v_scan.early_blocked_rows, p_cursor.block_from);
    -- The next claim will find about as many blocked rows again, and would otherwise return half a batch.
    v_scan.unclaimable_rows := v_scan.unclaimable_rows + v_parked_count;
    v_scan.should_retry := true;
  end if;
  if v_parks_backlog then
    v_parked_count := {schema}.outbox_claim_park_busy_v1(p_queue, v_scan.backlog, p_plan.max_parked, p_cursor.block_from);
    v_scan.should_retry := v_scan.should_retry or v_parked_count > 0;
  end if;
  -- Distant rows wait for the ready rows before them anyway. As ready rows, they no longer hide other due rows.
  if v_scan.distant_count > 0 and v_scan.due_count >= p_plan.window_rows then
    update {schema}.outbox_tasks set available_at = null, updated_at = now() where ctid = any(array(
      select ctid from {schema}.outbox_tasks
      where ctid = any(array(
          select ctid from {schema}.outbox_tasks
          where queue = p_queue and settled_at is null and available_at < 'infinity'
            and available_at >= v_scan.next_due_from and available_at <= now()
          order by available_at, seq limit c_max_distant_rows))
        and seq > v_scan.max_safe_seq and status = 'PENDING' and last_error is null
        and not (p_plan.is_jobs and aggregate_type in ('outbox-job', 'outbox-unique'))
      for update skip locked));
  end if;
  return v_scan;
end $outbox$;

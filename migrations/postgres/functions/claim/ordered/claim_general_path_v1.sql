-- Internal. Scans an ordered queue in any state. It repeats the walk and the scan with a growing window until it has found enough
-- claimable rows, and then parks the rows that have to wait. p_has_blocks is whether the queue has any block, and p_retries come
-- from outbox_find_retries_v1. The result is that of the last outbox_claim_scan_v1.
create or replace function {schema}.outbox_claim_general_path_v1(
    p_queue text, p_plan record, p_cursor record, p_has_blocks boolean, p_failed_blocks boolean, p_retries tid[])
  returns record language plpgsql
as $outbox$
declare
  v_has_grown boolean := false;
  v_walk record;
  v_scan record;
  v_may_hide_turn boolean;
  v_parked_count int;
begin
  loop
    v_walk := {schema}.outbox_claim_walk_v1(p_queue, p_plan, p_cursor, p_has_blocks, p_failed_blocks);
    v_scan := {schema}.outbox_claim_scan_v1(p_queue, p_plan, p_cursor, p_has_blocks, v_walk, p_retries,
      p_followers_go_last => v_has_grown and not p_plan.spreads);
    if v_scan.is_stale then return v_scan; end if;

    -- Stop if there are enough claimable rows, unless a window full of unclaimable rows may hide those whose turn it is. Due
    -- rows beyond the window of ready rows do not count, because each turn of due rows would read them all again.
    v_may_hide_turn := not v_scan.turn_has_rows and p_plan.window_rows <= case p_plan.turn
      when 'ready' then v_scan.ready_count when 'due' then v_scan.due_count - v_scan.distant_due_count else 0 end;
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

    v_has_grown := true;
    p_plan.window_rows := least(4 * p_plan.window_rows, p_plan.max_window_rows);
    p_plan.key_followers := p_plan.max_key_followers;
    p_plan.total_followers := case when p_plan.spreads then p_plan.window_rows else p_plan.batch_size end;
    -- A larger window has more blocked rows, and every later claim would have to read those that are not parked.
    p_plan.max_parked := greatest(p_plan.max_parked, 4 * p_plan.batch_size);
  end loop;

  -- Park the rows that wait for a blocking event or for followers, and the backlog of busy keys.
  if v_scan.blocked_rows is not null then
    v_parked_count := {schema}.outbox_claim_park_v1(
      p_queue, v_scan.blocked_rows, v_scan.early_blocked_rows, p_cursor.block_from, v_scan.may_be_locked);
    -- The next claim will find about as many blocked rows again, and would otherwise return half a batch.
    v_scan.unclaimable_rows := v_scan.unclaimable_rows + v_parked_count;
    v_scan.should_retry := v_scan.should_retry or v_parked_count > 0 or v_scan.ready_count >= p_plan.window_rows;
    if v_parked_count < cardinality(v_scan.blocked_rows) then
      -- Another transaction has locked the rest, so the next claim must read them again.
      v_scan.next_from := v_scan.scan_from;
      v_scan.next_due_from := v_scan.scan_due_from;
    end if;
  end if;
  if p_plan.spreads and v_has_grown and v_scan.backlog is not null then
    v_parked_count := {schema}.outbox_claim_park_busy_v1(p_queue, v_scan.backlog, p_plan.max_parked, p_cursor.block_from);
    v_scan.should_retry := v_scan.should_retry or v_parked_count > 0;
  end if;
  return v_scan;
end $outbox$;

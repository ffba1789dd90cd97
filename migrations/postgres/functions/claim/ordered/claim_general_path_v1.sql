-- Internal. Stage 4 of outbox_claim_v3 for any state of the queue. It scans with a growing window until it has found enough
-- claimable rows, and then parks the rows that have to wait. p_blocks and p_last_block_no come from stage 3, and
-- p_retries from outbox_find_retries_v1. It returns a selection, which outbox_claim_scan_v1 describes.
create or replace function {schema}.outbox_claim_general_path_v1(
    p_queue text, p_plan record, p_from bigint, p_due_from timestamptz,
    p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamptz[],
    p_block_from bigint, p_blocks {schema}.outbox_blocked_keys[], p_last_block_no bigint, p_failed_blocks boolean,
    p_retries tid[])
  returns record language plpgsql
as $outbox$
declare
  v_has_many_blocks boolean := cardinality(p_blocks) > p_plan.max_loaded_blocks;
  v_oldest_block_age bigint := p_last_block_no - p_blocks[1].no; -- How many numbers were assigned after it.
  v_has_grown boolean := false;
  v_walk record;
  v_selection record;
  v_parked_count int;
begin
  loop
    v_walk := {schema}.outbox_claim_walk_v1(p_queue, p_plan, p_from, p_block_from, p_blocks <> '{}', p_failed_blocks);
    if (v_walk.cleared or v_walk.changed) and not v_has_many_blocks then
      p_blocks := array(select block from {schema}.outbox_blocked_keys block
        where queue = p_queue and no > 0 and no >= p_block_from order by no limit p_plan.max_loaded_blocks + 1);
    end if;
    v_selection := {schema}.outbox_claim_scan_v1(p_queue, p_plan, p_from, p_due_from, p_watch, p_watch_from, p_watch_due_from,
      p_block_from, p_blocks, v_has_many_blocks, v_walk, p_retries, p_followers_go_last => v_has_grown and not p_plan.spreads);
    if v_selection.is_stale then return v_selection; end if;

    -- Stop if there are enough claimable rows, unless a window full of unclaimable rows may hide those whose turn it is. Due
    -- rows beyond the window of ready rows do not count, because every third claim would read them all again.
    exit when v_selection.claimable_count >= p_plan.min_claimable and (v_selection.turn_has_rows or p_plan.window_rows
      > case p_plan.turn when 'ready' then v_selection.ready_count
        when 'due' then v_selection.due_count - v_selection.distant_due_count else 0 end);
    exit when p_plan.window_rows >= p_plan.max_window_rows;
    -- Stop if higher limits would find nothing new. In a claim that spreads, followers can reach their total and still be
    -- unclaimable, because their keys have ready rows in flight.
    exit when not v_selection.window_is_full
      and not (v_walk.more and p_plan.key_followers < p_plan.max_key_followers)
      and not (p_plan.spreads and cardinality(v_walk.followers) >= p_plan.total_followers);
    -- Stop if there is a batch of rows to park. Later claims skip those rows, so reading further would only repeat work.
    exit when p_plan.spreads and v_has_grown
      and coalesce(cardinality(v_selection.blocked_rows), 0) + coalesce(cardinality(v_selection.backlog), 0) >= p_plan.batch_size;

    v_has_grown := true;
    p_plan.window_rows := least(4 * p_plan.window_rows, p_plan.max_window_rows);
    p_plan.key_followers := p_plan.max_key_followers;
    p_plan.total_followers := case when p_plan.spreads then p_plan.window_rows else p_plan.batch_size end;
    -- A larger window has more blocked rows, and every later claim would have to read those that are not parked.
    p_plan.max_parked := greatest(p_plan.max_parked, 4 * p_plan.batch_size);
  end loop;

  -- A key that stays blocked for long would stop the cursor for blocks, so it gets a new number.
  if not v_has_many_blocks and v_oldest_block_age > 16 * p_plan.batch_size and p_blocks <> '{}' then
    update {schema}.outbox_blocked_keys set no = default
    where queue = p_queue and no > 0 and no = any(array(select no from unnest(p_blocks[1 : 32])));
  elsif p_plan.is_jobs and v_oldest_block_age > p_plan.max_window_rows and not p_blocks[1].released then
    -- An unblocked key keeps its number, which is its place among the keys that take turns.
    update {schema}.outbox_blocked_keys set no = default where queue = p_queue and no > 0 and no = p_blocks[1].no;
  end if;

  -- Park the rows that wait for a blocking event or for followers, and the backlog of busy keys.
  if v_selection.blocked_rows is not null then
    v_parked_count := {schema}.outbox_claim_park_v1(
      p_queue, v_selection.blocked_rows, v_selection.early_blocked_rows, v_selection.may_be_locked, p_block_from);
    -- The next claim will find about as many blocked rows again, and would otherwise return half a batch.
    v_selection.held_rows := v_selection.held_rows + v_parked_count;
    v_selection.should_retry := v_selection.should_retry or v_parked_count > 0 or v_selection.ready_count >= p_plan.window_rows;
    if v_parked_count < cardinality(v_selection.blocked_rows) then
      -- Another transaction has locked the rest, so the next claim must read them again.
      v_selection.next_from := v_selection.scan_from;
      v_selection.next_due_from := v_selection.scan_due_from;
    end if;
  end if;
  if p_plan.spreads and v_has_grown and v_selection.backlog is not null then
    v_parked_count := {schema}.outbox_claim_park_busy_v1(p_queue, v_selection.backlog, p_plan.max_parked, p_block_from);
    v_selection.should_retry := v_selection.should_retry or v_parked_count > 0;
  end if;
  return v_selection;
end $outbox$;

-- Internal. The first step of outbox_claim_general_path_v1. Unblocking a key leaves its followers parked, so a claim has to
-- walk over the unblocked keys and look their followers up. This function decides whether to do so, and how far. The walk
-- itself is outbox_claim_walk_keys_v1, which describes the result.
create or replace function {schema}.outbox_claim_walk_v1(
    p_queue text, p_plan record, p_cursor record, p_has_blocks boolean, p_failed_blocks boolean,
    out followers tid[], out key_types text[], out key_ids text[], out key_in_flight boolean[], out key_waits boolean[],
    out more boolean, out cleared boolean)
  language plpgsql
as $outbox$
declare
  v_unblocked_count int; -- Counts to 8 at most.
  v_max_follow_from bigint;
  v_window_end bigint;
begin
  followers := '{}'; key_types := '{}'; key_ids := '{}'; key_in_flight := '{}'; key_waits := '{}';
  more := false; cleared := false;
  if not p_has_blocks then return; end if;

  select count(*), max(follow_from) into v_unblocked_count, v_max_follow_from from (
    select follow_from from {schema}.outbox_blocked_keys
    where queue = p_queue and no >= p_cursor.block_from and released order by no limit 8) unblocked;
  if v_unblocked_count = 0 then return; end if;

  -- The walk is expensive even if it finds few rows. If only a few keys are far behind while other keys fill the claims,
  -- leave it to the turn of followers. If too few other rows are claimable, the window grows and the walk runs after all.
  if p_plan.may_defer_followers and v_unblocked_count < 8 and p_cursor.seq_from - v_max_follow_from > p_plan.max_window_rows
      and p_plan.window_rows < p_plan.max_window_rows and p_plan.key_followers < p_plan.max_key_followers then
    more := true;
    return;
  end if;

  -- Followers beyond the window of ready rows cannot be claimed yet, and must not take the place of those that can.
  if v_max_follow_from > p_cursor.seq_from then
    select seq into v_window_end from {schema}.outbox_tasks
    where queue = p_queue and seq >= p_cursor.seq_from and settled_at is null and available_at is null
    order by seq offset p_plan.window_rows - 1 limit 1;
  end if;
  select * into followers, key_types, key_ids, key_in_flight, key_waits, more, cleared
  from {schema}.outbox_claim_walk_keys_v1(p_queue, p_cursor.block_from, p_failed_blocks, p_plan.batch_size,
    p_plan.key_followers, p_plan.total_followers, coalesce(v_window_end, 9223372036854775807));
end $outbox$;

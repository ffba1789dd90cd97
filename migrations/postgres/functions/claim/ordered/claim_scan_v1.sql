-- Internal. The second step of outbox_claim_general_path_v1: reads the candidates, and decides which of them to claim and
-- which to park. It changes nothing. p_walk is the result of outbox_claim_walk_v1, and p_retries of outbox_find_due_rows_v1.
-- With p_tries_locks, it leaves out the rows that another transaction has locked, and the later rows of their keys.
--
-- outbox_claim_select_ordered_v1 reads these fields of the result. The others serve the general path.
--   batch                            The rows to claim, or NULL.
--   first_ready_seq, last_ready_seq  The range of the batch's ready rows, by which the sweep finds them.
--   blocks_keys                      Whether the batch has a blocking event.
--   scan_snapshot                    The snapshot that the scan used.
--   scan_due_from                    Where the cursor made the scan of due rows start.
--   next_from, next_due_from         Where the next scan starts. next_from is NULL if there were no ready rows.
--   unclaimable_rows                 An estimate of the unclaimable rows that the next scan will read first.
--   missed_count                     The number of rows in the batch that lie before the cursor.
--   claimable_count                  The number of claimable rows, including those that did not fit the batch.
--   has_more                         Whether there may be rows that the scan did not read.
--   should_retry                     Whether another claim may find rows at once, even if the batch is empty.
--   leaves_rows                      Whether an unblocked key remains, or a row that is neither claimed nor parked.
--   has_waiting_keys                 Whether a key has rows in flight, locked rows or followers.
--   search_from, is_searching        The cursor's searches, and whether the one for a hidden key has rows left to read.
--   is_stale                         Whether a concurrent update has invalidated the scan.
--   job_backlog                      Later jobs that have filled the first window, for outbox_claim_park_jobs_v1.
--
-- This must remain one statement, so that the scan's start, the scan and the list of open transactions share a snapshot.
-- Otherwise a producer could commit after the start was chosen. The scan would miss that producer's row, but could see and
-- claim a later row of the same key.
--
-- The rules use IN and NOT IN, which become hash lookups. Joins would be planned for few rows, as nested loops.
create or replace function {schema}.outbox_claim_scan_v1(
    p_queue text, p_plan record, p_cursor record, p_has_blocks boolean, p_walk record, p_retries tid[], p_followers_go_last boolean,
    p_tries_locks boolean)
  returns record language plpgsql
as $outbox$
declare
  c_max_polled_locks constant int := 256;
  -- These values are read for every row, and a variable is faster to read than a record's field.
  v_is_jobs boolean := p_plan.is_jobs;
  v_spreads boolean := p_plan.spreads;
  v_max_rows int := p_plan.max_rows;
  v_max_weight int := p_plan.batch_size;
  v_max_bytes bigint := p_plan.max_bytes;
  -- Without a list, each row's block is looked up. A job queue has a block for every running job with a key, and so usually
  -- more blocks than candidates.
  v_blocks {schema}.outbox_blocked_keys[] := case when not p_has_blocks then '{}'
    when not v_is_jobs then {schema}.outbox_claim_list_blocks_v1(p_queue, p_cursor.block_from) end;
  v_scan record;
begin
  -- 1. Read the candidates.
  with scan_start as materialized (
    select * from {schema}.outbox_scan_start_v1(
      p_cursor.seq_from, p_cursor.due_from, p_cursor.watch, p_cursor.watch_from, p_cursor.watch_due_from)),
  candidates as materialized (
    select candidate.* from scan_start, {schema}.outbox_claim_candidates_v1(p_queue,
      case when p_cursor.is_full_scan then 0 else scan_from end,
      case when p_cursor.is_full_scan then '-infinity' else scan_due_from end,
      p_retries, p_walk.followers, p_plan.window_rows, v_max_rows, p_plan.turn, p_followers_go_last) candidate),
  scanned as materialized (
    select count(*) filter (where is_ready) as ready_count, max(seq) filter (where is_ready) as last_scanned_seq,
      count(*) filter (where is_due) as due_count, max(due_at) filter (where not is_hidden_retry) as last_scanned_due_at,
      count(*) filter (where is_follower) as follower_count, max(seq) filter (where is_follower) as last_follower_seq,
      greatest(count(*) filter (where is_ready), count(*) filter (where is_due)) >= p_plan.window_rows as window_is_full,
      bool_or(status = 'PROCESSING') as has_rows_in_flight,
      count(*) filter (where is_ready and status = 'PROCESSING') as ready_in_flight_count,
      count(*) filter (where is_due and status = 'PROCESSING') as due_in_flight_count,
      min(seq) filter (where is_ready and status = 'PROCESSING') as first_in_flight_seq,
      min(due_at) filter (where status = 'PROCESSING') as first_in_flight_due_at,
      -- A due row or follower beyond a full window may have an earlier row of its key that the scan did not reach.
      case when count(*) filter (where is_ready) < p_plan.window_rows then 9223372036854775807
        else max(seq) filter (where is_ready) end as max_safe_seq
    from candidates),

  -- 2. Collect the state of their keys.
  walked_keys as materialized (
    select * from unnest(p_walk.key_types, p_walk.key_ids, p_walk.key_in_flight, p_walk.key_waits)
      walked(key_type, key_id, is_in_flight, has_waiting_followers)),
  locked as materialized (
    select * from (
      select seq, is_ready, due_at, bool_or(status = 'PENDING' and may_be_locked and row_location is distinct from (
          select ctid from {schema}.outbox_tasks where ctid = row_location for update skip locked))
        over (partition by key_type collate "C", key_id collate "C" order by seq) as waits_for_lock
      from candidates where p_tries_locks) by_key
    where waits_for_lock),
  -- A manual change parks a row even if earlier rows of its key are still ready. The row waits until those are parked too.
  overtaking_followers as materialized (
    select seq from (
      select seq, is_follower,
        min(seq) filter (where not is_follower) over (partition by key_type collate "C", key_id collate "C") as first_unparked_seq
      from candidates where seq <= (select last_follower_seq from scanned)) by_key
    where is_follower and seq > first_unparked_seq),
  key_positions as materialized (
    select seq, row_number() over same_key as position_in_key,
      count(*) over (same_key rows between unbounded preceding and unbounded following) as key_row_count
    from candidates where v_spreads
    window same_key as (partition by key_type collate "C", key_id collate "C" order by seq)),

  -- 3. Classify the PENDING candidates. Unless this is materialized, every aggregate below evaluates the rules again.
  classified as materialized (
    select seq, is_ready, is_due, is_follower, is_hidden_retry, has_turn, may_be_locked, lost_count, payload_size, row_location,
      -- A row is claimable if its key has nothing in flight, and if it would overtake no other row of its key.
      (key_type, key_id) not in (select key_type, key_id from candidates where status = 'PROCESSING')
        and case when block.released
          then is_follower and (key_type, key_id) in (select key_type, key_id from walked_keys where not is_in_flight)
            and seq not in (select seq from overtaking_followers)
          else block.hold_after is null or seq <= block.hold_after end
        and (not v_is_jobs or block.is_running is not true and seq in (select min(seq) from candidates group by key_type, key_id))
        and (not v_spreads or seq not in (select seq from key_positions where position_in_key > p_plan.max_key_rows))
        and (is_ready or seq <= (select max_safe_seq from scanned)
          -- Jobs without a key and unique jobs have no order to keep.
          or is_due and v_is_jobs and key_type in ('outbox-job', 'outbox-unique')) as is_claimable,
      -- A row is blocked if it has to wait for a blocking event, a running job or followers. Once the last followers of
      -- an unblocked key are in flight, its new rows stay ready, so that the block can end.
      coalesce(not is_follower and case when block.released
          then (key_type, key_id) not in (select key_type, key_id from walked_keys where not has_waiting_followers)
          else seq > block.hold_after or block.is_running end, false)
        and (not is_due or seq <= (select max_safe_seq from scanned)) as is_blocked,
      -- A key with only a few rows has no backlog to park, because they are cheaper to read again than to park.
      v_spreads and is_ready and coalesce(block.released, true) and seq in (
        select seq from key_positions
        where key_row_count > greatest(p_plan.max_key_rows, p_plan.batch_size / 64)) as has_backlog,
      -- Low priority applies to all rows of a key, so that they stay in order.
      is_low_priority or (key_type, key_id) in (select key_type, key_id from candidates where is_low_priority) as goes_last,
      due_at, block.hold_after, block.follow_from, key_type, key_id
    from candidates candidate
    left join unnest(v_blocks) listed on listed.aggregate_type = key_type and listed.aggregate_id = key_id
    left join lateral (
      select * from {schema}.outbox_claim_find_block_v1(p_queue, key_type, key_id, p_cursor.block_from, v_is_jobs)
      where v_blocks is null offset 0) looked_up on true -- OFFSET makes the condition apply before the lookup.
    cross join lateral (
      select coalesce(listed.hold_after, looked_up.hold_after) as hold_after,
        coalesce(listed.follow_from, looked_up.follow_from) as follow_from,
        coalesce(listed.released, looked_up.released) as released, looked_up.is_running) block
    where status = 'PENDING' and (not p_tries_locks or seq not in (select seq from locked))),

  -- 4. Fill the batch. The kind of row whose turn it is gets the first half, but only with the first claimable row of each
  -- key, so that the keys stay in order. Due rows go by their due times, and the followers of jobs by their blocks' numbers.
  first_half as materialized (
    select seq from classified
    where (select due_count + follower_count > 0 from scanned) and has_turn
      and seq in (select min(seq) from classified where is_claimable group by key_type, key_id)
    order by not (is_hidden_retry and p_plan.retries_go_first), due_at,
      case when v_is_jobs then array_position(p_walk.followers, row_location) end, seq
    limit (v_max_rows + 1) / 2),
  running_totals as (
    select *, count(*) filter (where is_blocked) over batch_order as blocked_so_far,
      count(*) filter (where is_claimable) over batch_order as rows_so_far,
      sum(payload_size) filter (where is_claimable) over batch_order as bytes_so_far,
      sum({schema}.outbox_row_weight_v1(lost_count)) filter (where is_claimable) over batch_order as weight_so_far
    from classified
    window batch_order as (order by seq not in (select seq from first_half), goes_last, seq rows unbounded preceding)),
  decided as (
    select *, is_blocked and blocked_so_far <= p_plan.max_parked as will_park,
      -- These rows wait only because their key has more rows than one claim takes. A job without a key gets no block.
      (v_is_jobs and key_type <> 'outbox-job' or has_backlog) and not (is_follower or is_claimable or is_blocked)
        and seq <= (select max_safe_seq from scanned) as is_backlog,
      is_due and seq > (select max_safe_seq from scanned) and seq is distinct from hold_after
        and not (v_is_jobs and key_type in ('outbox-job', 'outbox-unique')) as is_distant,
      -- The first row always fits, whatever its size.
      is_claimable and (rows_so_far = 1
        or rows_so_far <= v_max_rows and weight_so_far <= v_max_weight and bytes_so_far <= v_max_bytes) as will_claim
    from running_totals),

  -- 5. Summarize the decisions.
  selected as (
    select array_agg(row_location) filter (where will_claim) as batch,
      min(seq) filter (where will_claim and is_ready) as first_ready_seq,
      max(seq) filter (where will_claim and is_ready) as last_ready_seq,
      count(*) filter (where will_claim and seq = hold_after) > 0 as blocks_keys,
      count(*) filter (where will_claim and (is_ready and seq < (select scan_from from scan_start)
        or is_due and due_at < (select scan_due_from from scan_start))) as missed_count,
      -- If any other row is locked after the scan, lock_timeout ends the claim.
      array_agg(row_location) filter (where may_be_locked and (will_claim or will_park or is_backlog or is_distant)) as rows_to_lock,
      array_agg(row_location) filter (where will_park) as blocked_rows,
      array_agg(row_location) filter (where will_park and (seq < follow_from or seq <= hold_after)) as early_blocked_rows,
      array_agg(row_location) filter (where is_backlog) as backlog,
      count(*) filter (where is_claimable) as claimable_count,
      count(*) filter (where not will_claim and not will_park) as left_count,
      count(*) filter (where is_claimable and has_turn) > 0 as turn_has_rows,
      count(*) filter (where is_distant) as distant_count,
      min(seq) filter (where is_ready and not will_park) as first_unparked_seq,
      min(due_at) filter (where not will_park) as first_unparked_due_at
    from decided)
  select *, pg_current_snapshot() as scan_snapshot,
    -- The cursor stays at the first row that is not parked, even if that row is in the batch. Until the row is settled,
    -- later scans must see that its key is in flight.
    coalesce(least(first_unparked_seq, first_in_flight_seq, first_locked_seq), last_scanned_seq + 1) as next_from,
    least(first_unparked_due_at, first_in_flight_due_at, first_locked_due_at,
      case when due_count < p_plan.window_rows then now() else last_scanned_due_at end) as next_due_from,
    -- This is not a sum, because the previous batch is usually settled before the next claim.
    greatest(ready_in_flight_count, due_in_flight_count, cardinality(batch)) as unclaimable_rows,
    window_is_full or p_walk.more as has_more,
    -- Keys whose blocks have just ended may have taken the place of keys with followers. Most locks end soon, but
    -- many locked rows are too expensive to poll that often.
    p_walk.cleared or locked_count between 1 and c_max_polled_locks as should_retry,
    left_count + locked_count > 0 or cardinality(p_walk.key_types) > 0 as leaves_rows,
    has_rows_in_flight or locked_count > 0 or cardinality(p_walk.key_types) > 0 as has_waiting_keys,
    p_cursor.search_from, false as is_searching,
    -- If a follower was updated after the walk, the scan has missed it. The followers behind it must not overtake it.
    follower_count < cardinality(p_walk.followers) as is_stale,
    case when v_is_jobs and greatest(ready_count, due_count) >= p_plan.batch_size
      and claimable_count < greatest(v_max_rows, p_plan.min_claimable) then backlog end as job_backlog
  into v_scan from selected, scanned, scan_start, (
    select count(*) as locked_count, min(seq) filter (where is_ready) as first_locked_seq, min(due_at) as first_locked_due_at
    from locked) locks;
  return v_scan;
end $outbox$;

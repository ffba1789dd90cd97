-- Internal. Reads the candidates for outbox_claim_scan_v1: a window of ready rows, a window of due rows, the retries that
-- this window hides, and the followers that the walk has found. Rows in flight are included, because the other rows of their keys
-- must wait for them.
--
-- The function must remain STABLE, so that it uses its caller's snapshot. Without a SET clause, the planner also inlines it.
create or replace function {schema}.outbox_claim_candidates_v1(
    p_queue text, p_from bigint, p_due_from timestamptz, p_retries tid[], p_followers tid[], p_window_rows int, p_max_rows int,
    p_turn text, p_followers_go_last boolean)
  returns table (
    seq bigint, status {schema}.outbox_status, is_ready boolean, is_due boolean, is_follower boolean,
    is_hidden_retry boolean, -- Whether the row is due, but beyond the window of due rows.
    has_turn boolean,        -- Whether it is the turn of this kind of row.
    is_low_priority boolean, -- Whether the row only gets the space that the other candidates leave.
    may_be_locked boolean, lost_count int, payload_size bigint, row_location tid, due_at timestamptz,
    key_type text, key_id text) -- Columns of variable width come last, which makes the others faster to read.
  language sql stable
as $outbox$
  with due as materialized (
    select seq, status, xmax <> 0 as may_be_locked, lost_count,
      {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size, ctid, available_at, aggregate_type, aggregate_id,
      count(*) filter (where status = 'PENDING') over (order by available_at, seq rows unbounded preceding) as pending_so_far
    from {schema}.outbox_tasks
    where queue = p_queue and settled_at is null and available_at < 'infinity'
      and available_at >= p_due_from and available_at <= now()
    order by available_at, seq limit p_window_rows)
  (select seq, status, true as is_ready, false as is_due, false as is_follower, false as is_hidden_retry,
      (select p_turn = 'ready') as has_turn, -- The subquery is evaluated once instead of for every row.
      false as is_low_priority,
      xmax <> 0 or aggregate_type = 'outbox-job', -- outbox_take_jobs_v1 takes such a job without the queue lock.
      lost_count, {schema}.outbox_payload_size_v1(payload, payload_bytes), ctid, null::timestamptz,
      aggregate_type, aggregate_id
    from {schema}.outbox_tasks
    where queue = p_queue and seq >= p_from and settled_at is null and available_at is null
    order by seq limit p_window_rows)
  union all
  select seq, status, false as is_ready, true as is_due, false as is_follower, false as is_hidden_retry, p_turn = 'due' as has_turn,
    -- Due rows beyond half a batch go last, so that thousands of retries do not hold up new events.
    pending_so_far > greatest(p_max_rows / 2, 1) as is_low_priority,
    may_be_locked, lost_count, payload_size, ctid, available_at, aggregate_type, aggregate_id
  from due
  union all
  select seq, status, false as is_ready, true as is_due, false as is_follower, true as is_hidden_retry, p_turn = 'due' as has_turn,
    true as is_low_priority,
    xmax <> 0, lost_count, {schema}.outbox_payload_size_v1(payload, payload_bytes), ctid, available_at,
    aggregate_type, aggregate_id
  from {schema}.outbox_tasks
  where ctid = any(p_retries) and (available_at, seq) > (select available_at, seq from due offset p_window_rows - 1)
  union all
  select seq, status, false as is_ready, false as is_due, true as is_follower, false as is_hidden_retry,
    p_turn = 'follower' as has_turn,
    -- A window grows in order to reach other keys. Those would otherwise wait until the last follower is delivered.
    p_followers_go_last as is_low_priority,
    xmax <> 0, lost_count, {schema}.outbox_payload_size_v1(payload, payload_bytes), ctid, null,
    aggregate_type, aggregate_id
  from {schema}.outbox_tasks where ctid = any(p_followers);
$outbox$;

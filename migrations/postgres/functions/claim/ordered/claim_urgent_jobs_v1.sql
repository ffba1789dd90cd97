-- Internal. Selects and locks a batch of an ordered queue's urgent jobs: those without a key that have a priority above 0. p_due_jobs
-- are the due ones that outbox_find_due_rows_v1 has found. Those among p_retries go before the other jobs of their priority. The result
-- has the fields that outbox_claim_scan_v1 describes, and its batch is NULL if no urgent job can start.
--
-- This must remain one statement, for the reason that outbox_claim_scan_v1 gives.
create or replace function {schema}.outbox_claim_urgent_jobs_v1(
    p_queue text, p_plan record, p_cursor record, p_due_jobs tid[], p_retries tid[])
  returns record language plpgsql
as $outbox$
declare
  v_scan record;
begin
  -- 1. Decide where to start.
  with cursor_start as materialized (
    select * from {schema}.outbox_scan_start_v1(
      p_cursor.seq_from, p_cursor.due_from, p_cursor.watch, p_cursor.watch_from, p_cursor.watch_due_from)),
  scan_start as materialized (
    select case when p_cursor.is_full_scan then 0 else scan_from end as seq,
      case when p_cursor.is_full_scan then '-infinity' else scan_due_from end as due_at
    from cursor_start),

  -- 2. Lock the candidates, because the queue lock does not protect jobs without a key. Only outbox_urgent_jobs has the order
  -- by -priority. The planner could otherwise choose outbox_urgent, and read past all waiting jobs that have a key and a priority.
  ready as materialized (
    select ctid as row_location, seq, priority, lost_count,
      {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size, available_at as due_at
    from {schema}.outbox_tasks
    where queue = p_queue and seq >= (select seq from scan_start) and settled_at is null and available_at is null and status = 'PENDING'
      and priority > 0 and aggregate_type = 'outbox-job' and {schema}.outbox_has_urgent_jobs_index_v1()
    order by -priority, seq limit p_plan.max_rows for no key update skip locked),
  due as materialized (
    select ctid as row_location, seq, priority, lost_count,
      {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size, available_at as due_at, aggregate_id
    from {schema}.outbox_tasks
    where ctid = any(p_due_jobs || p_retries) and status = 'PENDING' and available_at <= now()
      and priority > 0 and aggregate_type = 'outbox-job' for no key update skip locked),
  -- The lease of a due job blocks its aggregate id, which plain SQL may have given to several jobs.
  candidates as (
    select * from ready
    union all
    select row_location, seq, priority, lost_count, payload_size, due_at from due
    where seq in (select min(seq) from due group by aggregate_id) and (
      select released or is_running or seq > hold_after
      from {schema}.outbox_claim_find_block_v1(p_queue, 'outbox-job', due.aggregate_id, p_cursor.block_from, true)) is not true),

  -- 3. Fill the batch. The first row always fits, whatever its size.
  running_totals as (
    select *, row_number() over batch_order as rows_so_far, sum(payload_size) over batch_order as bytes_so_far,
      sum({schema}.outbox_row_weight_v1(lost_count)) over batch_order as weight_so_far
    from candidates
    window batch_order as (order by priority desc, row_location <> all(p_retries), due_at, seq rows unbounded preceding))
  select array_agg(row_location) as batch, null::bigint as first_ready_seq, null::bigint as last_ready_seq, false as blocks_keys,
    pg_current_snapshot() as scan_snapshot, (select scan_due_from from cursor_start),
    count(*) filter (where due_at is null and seq < (select scan_from from cursor_start)) as missed_count,
    -- The cursor stays at the first rows of any kind.
    (select seq from {schema}.outbox_tasks
      where queue = p_queue and seq >= (select seq from scan_start) and settled_at is null and available_at is null
      order by seq limit 1) as next_from,
    coalesce((select available_at from {schema}.outbox_tasks
      where queue = p_queue and settled_at is null and available_at < 'infinity'
        and available_at >= (select due_at from scan_start) and available_at <= now()
      order by available_at, seq limit 1), now()) as next_due_from,
    0::bigint as unclaimable_rows, count(*) as claimable_count, true as has_more, false as should_retry, true as leaves_rows,
    false as has_waiting_keys, null::tid[] as job_backlog
  into v_scan from running_totals
  where rows_so_far = 1 or rows_so_far <= p_plan.max_rows and weight_so_far <= p_plan.batch_size and bytes_so_far <= p_plan.max_bytes;
  return v_scan;
end $outbox$;

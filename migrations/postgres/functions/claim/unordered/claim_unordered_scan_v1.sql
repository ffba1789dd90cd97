-- Internal. Stage 3 of outbox_claim_unordered_v2: locks up to p_limit rows and selects the batch from them. The result has the
-- columns of the final SELECT. If p_bytes is NULL, the caller selects the batch itself, and gets p_limit rows of any size and weight.
-- p_retries are taken before the other due rows, and must fit the larger half of p_limit.
--
-- This must remain one statement, so that the scan's start, the scan and the list of open transactions share a snapshot.
-- Otherwise the cursor could pass the rows of a producer that commits in between.
create or replace function {schema}.outbox_claim_unordered_scan_v1(
    p_queue text, p_limit int, p_bytes bigint, p_full boolean, p_from bigint, p_due_from timestamptz,
    p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamptz[], p_turn text, p_retries tid[])
  returns record language plpgsql
as $outbox$
declare
  -- This scan reads no parked rows, so due rows also take their turn.
  v_ready_goes_first boolean := p_turn = 'ready';
  v_scan record;
begin
  -- 1. List the open transactions, which may still commit rows before the new cursor. pg_snapshot_xip stops at the snapshot's
  -- xmax, so add the ids from there up to this transaction's. Each keeps the positions from when it was first seen.
  with this_scan as materialized (
    select pg_current_snapshot() as scan_snapshot, pg_current_xact_id()::text::bigint as own_id),
  watch_list as materialized (
    select transaction_id, coalesce(rescan_from, p_from) as rescan_from, coalesce(rescan_due_from, p_due_from) as rescan_due_from
    from (
      select pg_snapshot_xip(scan_snapshot) as transaction_id from this_scan
      union all
      select id::text::xid8 from this_scan, generate_series(pg_snapshot_xmax(scan_snapshot)::text::bigint, own_id - 1) id
    ) open_transactions
    left join unnest(p_watch, p_watch_from, p_watch_due_from) watched(transaction_id, rescan_from, rescan_due_from)
      using (transaction_id)),

  -- 2. Decide where to start. A watched transaction that has ended may have committed rows before the cursor.
  cursor_start as materialized (
    select least(p_from, min(rescan_from)) as seq, least(p_due_from, min(rescan_due_from)) as due_at
    from this_scan, unnest(p_watch, p_watch_from, p_watch_due_from) watched(transaction_id, rescan_from, rescan_due_from)
    where pg_visible_in_snapshot(transaction_id, scan_snapshot)),
  scan_start as materialized (
    select case when p_full then 0 else seq end as seq, case when p_full then '-infinity' else due_at end as due_at
    from cursor_start),

  -- 3. Find where the next scan starts. It must not pass ready rows in flight, which may be requeued. Nor may it pass rows that
  -- another claim has locked, because that claim may roll back.
  first_unsettled as materialized (
    select seq from {schema}.outbox_tasks
    where queue = p_queue and seq >= (select seq from scan_start) and settled_at is null and available_at is null
    order by seq limit 1),
  first_due as materialized (
    select available_at from {schema}.outbox_tasks
    where queue = p_queue and settled_at is null and available_at < 'infinity'
      and available_at >= (select due_at from scan_start) and available_at <= now() and status = 'PENDING'
    order by available_at, seq limit 1),

  -- 4. Lock the candidates: ready rows with a priority, retries, other due rows, and other ready rows.
  urgent as materialized (
    select ctid as row_location, seq, priority, lost_count,
      {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size, true as is_ready, null::timestamptz as due_at
    from {schema}.outbox_tasks
    where queue = p_queue and seq >= (select seq from scan_start) and settled_at is null and available_at is null
      and priority > 0 and status = 'PENDING'
    order by priority desc, seq limit p_limit
    for update skip locked),
  retries as materialized (
    select ctid as row_location, seq, priority, lost_count,
      {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size, false as is_ready, available_at as due_at
    from {schema}.outbox_tasks
    -- The conditions fail if another claim has taken the row since the search.
    where ctid = any(p_retries) and status = 'PENDING' and available_at <= now()
    for update skip locked),
  due as materialized (
    select ctid as row_location, seq, priority, lost_count,
      {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size, false as is_ready, available_at as due_at
    from {schema}.outbox_tasks
    where queue = p_queue and settled_at is null and available_at < 'infinity'
      and available_at >= (select due_at from scan_start) and available_at <= now() and status = 'PENDING'
      and (p_retries is null or ctid not in (select row_location from retries))
    order by available_at, seq
    -- Leave up to half of the batch to ready rows, so that thousands of retries do not hold up new events. The kind that goes
    -- first gets the larger half. If nothing is due, the ready rows need not be counted.
    limit case when (select available_at from first_due) is not null then p_limit - (select count(*) from retries) - (
      select count(*) from (
        select from {schema}.outbox_tasks
        where queue = p_queue and seq >= (select seq from scan_start) and settled_at is null and available_at is null
          and status = 'PENDING'
        order by seq limit (p_limit + v_ready_goes_first::int) / 2) ready_share) else 0 end
    for update skip locked),
  taken as materialized (select * from urgent union all select * from retries union all select * from due),
  -- Lock only as many as still fit, because other claims skip every locked row.
  ready as materialized (
    select ctid as row_location, seq, priority, lost_count,
      {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size, true as is_ready, null::timestamptz as due_at
    from {schema}.outbox_tasks
    where queue = p_queue and seq >= (select seq from scan_start) and settled_at is null and available_at is null
      and priority <= 0 and status = 'PENDING'
    order by seq limit greatest(p_limit - (select count(*) from taken), 0)
    for update skip locked),
  candidates as materialized (select * from taken union all select * from ready),

  -- 5. Fill the batch: by priority, then the kind of row whose turn it is, then by seq.
  running_totals as (
    select *, row_number() over batch_order as rows_so_far, sum(payload_size) over batch_order as bytes_so_far,
      -- Each expired claim multiplies a row's weight by 8, so that a poison message ends up in a batch of its own.
      sum(8 ^ least(greatest(lost_count, 0), 7)) over batch_order as weight_so_far
    from candidates
    window batch_order as (order by greatest(priority, 0) desc, is_ready <> v_ready_goes_first, seq rows unbounded preceding)),
  -- The first row always fits, whatever its size.
  selected as (
    select * from running_totals
    where rows_so_far = 1 or p_bytes is null and rows_so_far <= p_limit or weight_so_far <= p_limit and bytes_so_far <= p_bytes)

  select array_agg(row_location) as batch,
    min(seq) filter (where is_ready) as first_ready_seq,
    max(seq) filter (where is_ready) as last_ready_seq,
    count(*) filter (where is_ready and seq < (select seq from cursor_start)
      or not is_ready and due_at < (select due_at from cursor_start)) as missed_count,
    (select seq from cursor_start) as scan_from,
    (select seq from first_unsettled) as first_unsettled_seq,
    (select available_at from first_due) as first_due_at,
    (select array_agg(transaction_id order by transaction_id) from watch_list) as watch,
    (select array_agg(rescan_from order by transaction_id) from watch_list) as watch_from,
    (select array_agg(rescan_due_from order by transaction_id) from watch_list) as watch_due_from
  into v_scan from selected;
  return v_scan;
end $outbox$;

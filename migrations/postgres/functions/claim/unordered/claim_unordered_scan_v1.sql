-- Internal. Locks up to p_max_rows rows of an unordered queue, and selects a batch of them within p_max_bytes and p_max_weight. The
-- result has the columns of the final SELECT. p_retries are taken before the other due rows, and must fit the larger half of
-- p_max_rows.
--
-- This must remain one statement, so that the scan's start, the scan and the list of open transactions share a snapshot.
-- Otherwise the cursor could pass the rows of a producer that commits in between.
create or replace function {schema}.outbox_claim_unordered_scan_v1(
    p_queue text, p_cursor record, p_turn text, p_retries tid[], p_max_rows int, p_max_bytes bigint, p_max_weight float8)
  returns record language plpgsql
as $outbox$
declare
  -- This scan reads no parked rows, so due rows also take their turn.
  v_ready_goes_first boolean := p_turn = 'ready';
  v_urgent_rows tid[];
  v_scan record;
begin
  -- Ready rows and the oldest due rows keep their turns, so that failing urgent rows cannot starve them.
  if p_turn not in ('ready', 'due') then
    select * into p_cursor.search_from, v_urgent_rows
    from {schema}.outbox_find_due_rows_v1(p_queue, 'urgent', p_max_rows, p_cursor.due_from, p_cursor.search_from);
  end if;

  -- 1. Decide where to start.
  with cursor_start as materialized (
    select * from {schema}.outbox_scan_start_v1(
      p_cursor.seq_from, p_cursor.due_from, p_cursor.watch, p_cursor.watch_from, p_cursor.watch_due_from) start (seq, due_at)),
  scan_start as materialized (
    select case when p_cursor.is_full_scan then 0 else seq end as seq,
      case when p_cursor.is_full_scan then '-infinity' else due_at end as due_at
    from cursor_start),

  -- 2. Find where the next scan starts. It must not pass ready rows in flight, which may be requeued. Nor may it pass rows that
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

  -- 3. Lock the candidates. Other claims skip every locked row, so `ready` is read, and thereby locked, only as far as it fits.
  urgent as materialized (
    select ctid as row_location, seq, priority, lost_count,
      {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size, true as is_ready, null::timestamptz as due_at
    from {schema}.outbox_tasks
    where queue = p_queue and seq >= (select seq from scan_start) and settled_at is null and available_at is null
      and priority > 0 and status = 'PENDING'
    order by priority desc, seq limit p_max_rows
    for update skip locked),
  ready as materialized (
    select ctid as row_location, seq, priority, lost_count,
      {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size, true as is_ready, null::timestamptz as due_at
    from {schema}.outbox_tasks
    where queue = p_queue and seq >= (select seq from scan_start) and settled_at is null and available_at is null
      and priority <= 0 and status = 'PENDING'
    order by seq limit p_max_rows
    for update skip locked),
  searched as materialized (
    select ctid as row_location, seq, priority, lost_count,
      {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size, false as is_ready, available_at as due_at
    from {schema}.outbox_tasks
    -- The conditions fail if another claim has taken the row since the search.
    where ctid = any(p_retries || v_urgent_rows) and status = 'PENDING' and available_at <= now()
    for update skip locked),
  due as materialized (
    select ctid as row_location, seq, priority, lost_count,
      {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size, false as is_ready, available_at as due_at
    from {schema}.outbox_tasks
    where queue = p_queue and settled_at is null and available_at < 'infinity'
      and available_at >= (select due_at from scan_start) and available_at <= now() and status = 'PENDING'
      and ctid not in (select row_location from searched)
    order by available_at, seq
    -- Leave up to half of the batch to ready rows, so that thousands of retries do not hold up new events. The kind that goes
    -- first gets the larger half. If nothing is due, the ready rows need not be counted.
    limit case when (select available_at from first_due) is null then 0 else p_max_rows - (select count(*) from (
      select from searched where row_location = any(p_retries) union all
      (select from urgent union all select from ready limit (p_max_rows + v_ready_goes_first::int) / 2)) others) end
    for update skip locked),
  taken as materialized (select * from urgent union all select * from searched union all select * from due),
  candidates as materialized (
    select * from taken union all (select * from ready limit greatest(p_max_rows - (select count(*) from taken), 0))),

  -- 4. Fill the batch: by priority, then the kind of row whose turn it is, then the oldest.
  running_totals as (
    select *, row_number() over batch_order as rows_so_far, sum(payload_size) over batch_order as bytes_so_far,
      sum({schema}.outbox_row_weight_v1(lost_count)) over batch_order as weight_so_far
    from candidates
    window batch_order as (order by greatest(priority, 0) desc, is_ready <> v_ready_goes_first,
      row_location <> all(p_retries), due_at, seq rows unbounded preceding)),
  -- The first row always fits, whatever its size.
  selected as (
    select * from running_totals
    where rows_so_far = 1 or rows_so_far <= p_max_rows and weight_so_far <= p_max_weight and bytes_so_far <= p_max_bytes)

  select array_agg(row_location) as batch,
    min(seq) filter (where is_ready) as first_ready_seq,
    max(seq) filter (where is_ready) as last_ready_seq,
    count(*) filter (where is_ready and seq < (select seq from cursor_start)
      or not is_ready and due_at < (select due_at from cursor_start)) as missed_count,
    (select seq from cursor_start) as scan_from,
    (select seq from first_unsettled) as first_unsettled_seq,
    (select available_at from first_due) as first_due_at,
    pg_current_snapshot() as scan_snapshot, p_cursor.search_from as next_search_from,
    false as should_retry -- outbox_claim_per_key_v1 sets this if it has made progress without finding a row.
  into v_scan from selected;
  return v_scan;
end $outbox$;

-- Internal. Scans an ordered queue for a batch of ready events, in about half the time of outbox_claim_general_path_v1. It serves
-- the claims that outbox_claim_few_events_v1 does not, such as those of a busy or limited queue, and changes nothing.
--
-- It returns NULL if the general path is needed, because a row is due, a key is unblocked, a scanned row has a blocked key, the window
-- hides a key, or the batch would have a locked row or a suspected poison message. Otherwise its result is that of
-- outbox_claim_scan_v1, but without is_stale and the fields for jobs.
create or replace function {schema}.outbox_claim_fast_path_v1(p_queue text, p_plan record, p_cursor record, p_has_blocks boolean)
  returns record language plpgsql
as $outbox$
declare
  v_scan_from bigint := p_cursor.seq_from;
  v_scan_due_from timestamptz := p_cursor.due_from;
  v_blocks {schema}.outbox_blocked_keys[];
  v_scan record;
  v_search record;
begin
  -- Start at the earliest position of all watched transactions, so that it does not matter which of them have ended. If one has
  -- been open for long, that would rescan too many rows. The general path rescans only for those that have ended.
  for v_index in 1 .. cardinality(p_cursor.watch_from) loop
    v_scan_from := least(v_scan_from, p_cursor.watch_from[v_index]);
    v_scan_due_from := least(v_scan_due_from, p_cursor.watch_due_from[v_index]);
  end loop;
  if p_cursor.seq_from - v_scan_from > 4 * p_plan.batch_size then return null; end if;

  if p_has_blocks then
    v_blocks := {schema}.outbox_claim_list_blocks_v1(p_queue, p_cursor.block_from);
    if v_blocks is null or exists (select from unnest(v_blocks) where released) then return null; end if;
  end if;

  -- The check for due rows avoids EXISTS, which would drop the ORDER BY and could then read all parked rows through outbox_parked.
  with due as materialized (
    select (select seq from {schema}.outbox_tasks
      where queue = p_queue and settled_at is null and available_at < 'infinity'
        and available_at >= v_scan_due_from and available_at <= now()
      order by available_at, seq limit 1) is null as has_only_ready_rows),
  ready as materialized (
    select ctid as row_location, seq, aggregate_type as key_type, aggregate_id as key_id, status = 'PENDING' as is_pending,
      lost_count, xmax <> 0 as may_be_locked, {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size
    from {schema}.outbox_tasks
    where queue = p_queue and seq >= v_scan_from and settled_at is null and available_at is null
      and (select has_only_ready_rows from due)
    order by seq limit p_plan.fast_window_rows),
  -- If the batch spreads over keys, these are the rows that exceed their key's limit.
  surplus as materialized (
    select seq from (
      select seq, row_number() over (partition by key_type collate "C", key_id collate "C" order by seq) as position_in_key
      from ready
      -- Without IS TRUE, this can become a nested loop that reads all keys again for each row.
      where p_plan.spreads and ((key_type, key_id) in (
        select key_type, key_id from ready group by key_type, key_id having count(*) > p_plan.max_key_rows)) is true) busy_keys
    where position_in_key > p_plan.max_key_rows),
  scanned as (
    select count(*) as ready_count, count(*) filter (where is_pending) as pending_count, min(seq) as first_scanned_seq
    from ready),
  selected as (
    select array_agg(row_location) as batch, count(*) as batch_count, min(seq) as first_ready_seq, max(seq) as last_ready_seq,
      bool_or(may_be_locked) as may_be_locked,
      coalesce(max(lost_count) <= 0 and sum(payload_size) <= p_plan.max_bytes, true) as batch_fits
    from (
      select row_location, seq, may_be_locked, lost_count, payload_size from ready
      where is_pending and (key_type, key_id) not in (select key_type, key_id from ready where not is_pending)
        and (not p_plan.spreads or seq not in (select seq from surplus))
      order by seq limit least(p_plan.max_rows, p_plan.batch_size)) claimable)
  select batch, first_ready_seq, last_ready_seq, false as blocks_keys, may_be_locked,
    pg_current_snapshot() as scan_snapshot, v_scan_from as scan_from, v_scan_due_from as scan_due_from,
    first_scanned_seq as next_from, now() as next_due_from,
    greatest(ready_count - pending_count, batch_count) as unclaimable_rows,
    0::bigint as missed_count,
    case when batch_count = p_plan.max_rows then pending_count else batch_count end as claimable_count,
    ready_count >= p_plan.fast_window_rows as has_more,
    false as should_retry,
    pending_count > batch_count as leaves_rows,
    ready_count > pending_count as has_waiting_keys,
    p_cursor.search_from, false as is_searching,
    batch_count < case when p_plan.spreads then p_plan.max_rows - p_plan.max_rows / 4 else p_plan.min_claimable end as is_short
  into v_scan
  from due, scanned, selected
  where has_only_ready_rows and batch_fits
    -- IS TRUE makes this a hash lookup instead of a join.
    and (not p_has_blocks or not exists (
      select from ready where ((key_type, key_id) in (select aggregate_type, aggregate_id from unnest(v_blocks))) is true));
  -- If a full window has few claimable rows and hides a key, the general path reads further, and parks the rows of busy keys.
  if v_scan.has_more and v_scan.is_short then
    -- With enough claimable rows, the general path would read only its first window.
    v_search := {schema}.outbox_claim_find_hidden_key_v1(p_queue, p_plan, v_scan.next_from, p_plan.fast_window_rows,
      case when v_scan.claimable_count < p_plan.min_claimable then p_plan.max_window_rows else p_plan.window_rows end,
      v_blocks, p_cursor.search_from);
    if v_search.is_found then return null; end if;
    v_scan.search_from := v_search.search_from; v_scan.is_searching := v_search.is_unfinished;
  end if;
  -- Try to lock only the rows that another transaction may have locked. If this claim locked the whole batch, `outbox why` could name
  -- it as the holder of a lock, instead of that transaction.
  if v_scan.may_be_locked then
    if not {schema}.outbox_try_lock_rows_v1(array(
      select ctid from {schema}.outbox_tasks where ctid = any(v_scan.batch) and xmax <> 0)) then return null; end if;
  end if;
  return v_scan;
end $outbox$;

-- Internal. Stage 3 of outbox_take_jobs_v1 under the queue lock. Selects the first ready job of each key that has no block,
-- unless another transaction has locked that job.
--
-- A job whose key has a block stays ready. `batch` is NULL if the block is a second old, so that outbox_claim_v4 parks the job
-- and the cursor can advance. It is also NULL if half of the window is unclaimable, because a few keys could be hiding the others.
create or replace function {schema}.outbox_take_jobs_keyed_v1(
    p_queue text, p_max_jobs int, p_max_bytes bigint, p_from bigint, p_due_from timestamptz,
    p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamptz[], p_block_from bigint,
    out batch tid[], out next_block_from bigint, out keys_changed boolean)
  language plpgsql
as $outbox$
declare
  c_min_window_rows constant int := 16;
  v_long_ago timestamptz := now() - interval '1 s';
  v_changed_since timestamptz;
begin
  -- This must remain one statement, for the reason that outbox_claim_scan_v1 gives. It works out its own start, because a watched
  -- transaction may have ended since the caller's snapshot.
  with scan_start as materialized (
    select * from {schema}.outbox_scan_start_v1(p_from, p_due_from, p_watch, p_watch_from, p_watch_due_from)),
  ready as materialized (
    select ctid as row_location, seq, {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size,
      status = 'PENDING' and lost_count <= 0 and aggregate_type <> 'outbox-unique' as is_plain,
      xmax <> 0 or aggregate_type = 'outbox-job' as may_be_locked,
      (select since from {schema}.outbox_blocked_keys block
        where block.queue = p_queue and block.aggregate_type = t.aggregate_type and block.aggregate_id = t.aggregate_id
          and no >= p_block_from order by no desc limit 1) as blocked_since,
      aggregate_type as key_type, aggregate_id as key_id
    from {schema}.outbox_tasks t
    where queue = p_queue and seq >= (select scan_from from scan_start) and settled_at is null and available_at is null
    order by seq limit greatest(p_max_jobs, c_min_window_rows)),
  claimable as materialized (
    select row_location, payload_size, may_be_locked from ready
    -- IS TRUE makes this a hash lookup instead of a join.
    where blocked_since is null and (seq in (select min(seq) from ready group by key_type, key_id)) is true),
  selected as (
    select row_location, payload_size, sum(payload_size) over (rows unbounded preceding) as bytes_so_far from (
      select * from claimable
      where (select bool_and(is_plain and coalesce(blocked_since between v_long_ago and clock_timestamp(), true))
          and count(*) <= 2 * (select count(*) from claimable) from ready)
        -- A row that was updated since the scan has another ctid.
        and (not may_be_locked or row_location = (
          select ctid from {schema}.outbox_tasks where ctid = row_location for no key update skip locked))
      limit p_max_jobs) first_claimable)
  select array(select row_location from selected where bytes_so_far = payload_size or bytes_so_far <= p_max_bytes),
    -- Only the holder of the queue lock creates a block, so only that claim can advance the cursor for blocks.
    least((select no from {schema}.outbox_blocked_keys where queue = p_queue and no > 0 and no >= p_block_from order by no limit 1),
      case when is_called then last_value + 1 else 1 end),
    case when {schema}.outbox_has_changed_keys_v1(p_queue, scan_due_from) then scan_due_from end
  into batch, next_block_from, v_changed_since
  from scan_start, {schema}.outbox_blocked_keys_no_seq;
  keys_changed := v_changed_since is not null;
  if keys_changed then batch := {schema}.outbox_claim_apply_changes_v1(p_queue, v_changed_since, batch); end if;
  batch := nullif(batch, '{}');
end $outbox$;

-- Internal. Chooses the rows of outbox_claim_per_key_v1, from the locked due and ready rows p_scanned and from the parked rows.
-- It changes nothing. The result has the columns of the final SELECT, in which an empty list is NULL.
create or replace function {schema}.outbox_claim_per_key_plan_v1(
    p_queue text, p_scanned tid[], p_limit int, p_bytes bigint, p_turn text, p_retries tid[],
    p_is_jobs boolean, p_max_per_key bigint, p_block_from bigint)
  returns record language plpgsql
as $outbox$
declare
  c_max_waiting_jobs constant int := 100;
  c_min_backlog_rows constant int := 8;
  v_kind_with_turn text := case p_turn when 'retry' then 'due' else p_turn end;
  v_seed bigint := random() * 2147483647;
  v_plan record;
begin
  -- 1. Count the running jobs of each key. There is no counter that a crash could leave too high.
  with running as materialized (
    select slot_key_type as key_type, slot_key_id as key_id, count(*) as running_count from {schema}.outbox_claims
    where p_max_per_key is not null and queue = p_queue and slot_key_id is not null group by 1, 2),

  -- 2. Lock the next parked rows of the next keys that have a free slot. The keys share the claim equally.
  next_keys as materialized (
    select * from (
      select ctid as block_location, no, aggregate_type as key_type, aggregate_id as key_id,
        greatest(round_from, follow_from) as next_seq
      from {schema}.outbox_blocked_keys where queue = p_queue and released and no >= p_block_from) listed
    where case when (key_type, key_id) in (select key_type, key_id from running where running_count >= p_max_per_key) then false
      -- Skip a key whose rows are all locked or in flight.
      else (select true from {schema}.outbox_tasks
          where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id and seq >= next_seq
            and settled_at is null and available_at is not null and available_at = 'infinity' and status = 'PENDING'
          order by seq limit 1 for update skip locked)
        or (select seq from {schema}.outbox_first_parked_v1(p_queue, key_type, key_id, next_seq, null)) is null end
    order by no limit p_limit),
  share as materialized (
    select least(p_max_per_key, ceil(p_limit::float8 / nullif(count(*), 0))::int) as rows_per_key from next_keys),
  parked as materialized (
    select row_location, seq, key_type, key_id, payload_size, lost_count, priority, no from next_keys, share, lateral (
      select ctid as row_location, seq, {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size, lost_count, priority
      from {schema}.outbox_tasks
      where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id and seq >= next_seq
        and settled_at is null and available_at is not null and available_at = 'infinity' and status = 'PENDING'
      order by seq limit rows_per_key
      for update skip locked) next_rows),
  scanned as materialized ( -- As in outbox_claim_unordered_scan_v1, a due row has its priority only in some turns.
    select ctid as row_location, seq, aggregate_type as key_type, aggregate_id as key_id,
      {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size, lost_count,
      case when available_at is null then 'ready' else 'due' end as kind, priority > 0 as is_urgent,
      case when available_at is null or p_turn not in ('ready', 'due') then greatest(priority, 0) else 0 end as urgency,
      case when ctid = any(p_retries) then '-infinity' else available_at end as due_at,
      p_max_per_key is not null and aggregate_type <> 'outbox-job' as has_key_limit, last_error is not null as is_retry
    from {schema}.outbox_tasks where ctid = any(p_scanned)),

  -- 3. Number the candidates of each key. A new row of a listed key must wait behind the parked ones, unless it has a priority.
  candidates as (
    select *, null::bigint as no, null::bigint as running_jobs from scanned
    where is_urgent or not has_key_limit or (
      select no from {schema}.outbox_blocked_keys
      where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id and no >= p_block_from
      order by no desc limit 1) is null
    union all
    select row_location, seq, key_type, key_id, payload_size, lost_count, 'follower', false, greatest(priority, 0), null,
      p_max_per_key is not null, null, no, null from parked
    union all
    -- Running jobs come first. Sorting them in is cheaper than a join, for which the planner has no row estimates.
    select null, null, key_type, key_id, null, null, null, null, null, null, null, null, null, running_count from running),
  numbered as (
    select *, count(row_location) over key_order as place_in_key,
      coalesce(max(running_jobs) over key_order, 0) as running_count,
      count(*) over (partition by key_type, key_id order by urgency desc nulls first range current row) as peer_count
    from candidates
    window key_order as (partition by key_type, key_id
      order by urgency desc nulls first, kind <> v_kind_with_turn, kind <> 'follower', due_at, seq rows unbounded preceding)),
  allowed as materialized (
    select *, row_number() over (partition by kind order by urgency desc, case when has_key_limit then place_in_key else 1 end, no,
      -- Urgent jobs are not parked to take turns, so the keys with several go in a random order.
      hashtextextended(case when has_key_limit and urgency > 0 and peer_count > 1 then key_type || key_id else '' end, v_seed),
      due_at, seq) as place_in_kind
    from numbered
    where row_location is not null and (not has_key_limit or running_count + place_in_key <= p_max_per_key)),

  -- 4. Fill the batch: by priority, and then one row of each kind in turn. The first row always fits, whatever its size.
  selected as materialized (
    select * from (
      select row_location, no, row_number() over batch_order as rows_so_far, sum(payload_size) over batch_order as bytes_so_far,
        sum(case when p_is_jobs then 1 else {schema}.outbox_row_weight_v1(lost_count) end) over batch_order as weight_so_far
      from allowed
      window batch_order as (
        order by urgency desc, place_in_kind, kind <> v_kind_with_turn, kind <> 'follower', seq rows unbounded preceding)) totals
    where rows_so_far = 1 or weight_so_far <= p_limit and bytes_so_far <= p_bytes),

  -- 5. Decide which of the other jobs stay as they are. Once parked, they would wait for the turns of all listed keys.
  waiting as materialized (
    select row_location from numbered
    where has_key_limit and is_urgent and running_count + place_in_key > p_max_per_key
    order by place_in_key, urgency desc, seq limit c_max_waiting_jobs),
  staying as (
    select row_location from allowed
    where is_urgent or running_count + peer_count <= p_max_per_key
      and (is_retry or kind in (select kind from scanned where not is_urgent group by kind having count(*) < c_min_backlog_rows)))

  select (select array_agg(row_location order by rows_so_far) from selected) as batch,
    (select array_agg(row_location) from scanned where has_key_limit and row_location not in (
      select row_location from selected union all table waiting union all table staying)) as park,
    -- The waiting jobs must fill neither the due half of the window nor the ready half.
    (select case when count(*) > c_min_backlog_rows / 2 then 2 * c_max_waiting_jobs else 0 end from waiting) as room_for_waiting,
    (select array_agg(block_location) from next_keys where no in (select no from selected)) as served_blocks,
    (select min(no) from selected) as first_served_no,
    (select array_agg(block_location) from next_keys where no not in (select no from parked)) as empty_blocks
  into v_plan;
  return v_plan;
end $outbox$;

-- Internal. Chooses the jobs of outbox_claim_per_key_v1, from the locked due and ready rows p_scanned and from the parked rows.
-- It changes nothing. The result has the columns of the final SELECT, in which an empty list is NULL.
--
-- The kinds of row are numbered like the turns: 0 is due, 1 is parked and 2 is ready.
create or replace function {schema}.outbox_claim_per_key_plan_v1(
    p_queue text, p_scanned tid[], p_limit int, p_bytes bigint, p_turn int, p_max_per_key bigint)
  returns record language plpgsql
as $outbox$
declare
  -- A retry is parked at its old seq, so it would always precede the later jobs of its key. If a key's first parked job is a
  -- retry, the claim reads this many more, and takes those that have been parked the longest.
  c_retry_lookahead constant int := 32;
  v_plan record;
begin
  -- 1. Count the running jobs of each key. There is no counter that a crash could leave too high.
  with running as materialized (
    select key.*, count(*) as running_count
    from {schema}.outbox_claims c, lateral (
      select aggregate_type as key_type, aggregate_id as key_id from {schema}.outbox_tasks
      where id = c.job_id and aggregate_type <> 'outbox-job' offset 0) key
    where c.queue = p_queue group by 1, 2),

  -- 2. Lock the first parked rows of the next keys that have a free slot. The keys share the claim equally.
  next_keys as materialized (
    select no, aggregate_type as key_type, aggregate_id as key_id, follow_from, (
        select last_error is not null from {schema}.outbox_tasks t
        where t.queue = p_queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
          and seq >= follow_from and settled_at is null and available_at is not null and available_at = 'infinity'
        order by seq limit 1) as starts_with_retry
    from {schema}.outbox_blocked_keys b
    where queue = p_queue and released
      and (aggregate_type, aggregate_id) not in (select key_type, key_id from running where running_count >= p_max_per_key)
    order by no limit p_limit),
  share as materialized (
    select least(p_max_per_key, ceil(p_limit::float8 / nullif(count(*), 0))::int) as rows_per_key from next_keys),
  parked as materialized (
    select row_location, seq, key_type, key_id, payload_size, no from next_keys, share, lateral (
      select * from (
        select ctid as row_location, seq, updated_at, {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size
        from {schema}.outbox_tasks
        where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id and seq >= follow_from
          and settled_at is null and available_at is not null and available_at = 'infinity' and status = 'PENDING'
        order by seq limit rows_per_key + case when starts_with_retry then c_retry_lookahead else 0 end
        for update skip locked) first_rows
      order by updated_at, seq limit rows_per_key) longest_parked),
  scanned as materialized (
    select ctid as row_location, seq, aggregate_type as key_type, aggregate_id as key_id,
      {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size,
      case when available_at is null then 2 else 0 end as kind, greatest(priority, 0) as urgency
    from {schema}.outbox_tasks where ctid = any(p_scanned)),

  -- 3. Number the candidates of each key. A new row of a listed key must wait behind the parked ones, unless it has a priority.
  candidates as (
    select *, null::bigint as no from scanned
    where urgency > 0 or key_type = 'outbox-job' or (
      select no from {schema}.outbox_blocked_keys
      where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id order by no desc limit 1) is null
    union all
    select row_location, seq, key_type, key_id, payload_size, 1, 0, no from parked
    union all
    -- Running jobs come first. Sorting them in is cheaper than a join, for which the planner has no row estimates.
    select null, running_count, key_type, key_id, null, null, null, null from running),
  numbered as (
    select *, count(row_location) over key_order as place_in_key,
      coalesce(max(seq) filter (where row_location is null) over key_order, 0) as running_count
    from candidates
    window key_order as (partition by key_type, key_id order by urgency desc nulls first, kind <> 1, seq rows unbounded preceding)),
  allowed as materialized (
    select *, row_number() over (partition by kind order by urgency desc, place_in_key, no, seq) as place_in_kind from numbered
    where row_location is not null and (key_type = 'outbox-job' or running_count + place_in_key <= p_max_per_key)),

  -- 4. Fill the batch: by priority, and then one row of each kind in turn. The first row always fits, whatever its size.
  selected as materialized (
    select * from (
      select row_location, no, row_number() over batch_order as rows_so_far, sum(payload_size) over batch_order as bytes_so_far
      from allowed
      window batch_order as (order by urgency desc, place_in_kind, kind <> p_turn, kind <> 1, seq rows unbounded preceding)) totals
    where rows_so_far = 1 or rows_so_far <= p_limit and bytes_so_far <= p_bytes)

  select (select array_agg(row_location order by rows_so_far) from selected) as batch,
    -- A job that keeps its priority must stay ready.
    (select array_agg(row_location) from scanned
      where key_type <> 'outbox-job' and row_location not in (
        select row_location from selected union all select row_location from allowed where urgency > 0)) as park,
    (select array_agg(no) from selected where no is not null) as served_keys,
    (select array_agg(no) from next_keys where no not in (select no from parked)) as empty_keys
  into v_plan;
  return v_plan;
end $outbox$;

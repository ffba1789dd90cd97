-- Internal. Stage 3 of outbox_claim_unordered_v1 for a job queue with max_in_flight_per_key. The caller holds the queue lock. The
-- parameters and the result are those of outbox_claim_unordered_scan_v1, and p_turn is the kind of row that goes first.
--
-- A job with a key is either selected or parked, so that later scans get past any backlog. The keys of parked jobs are listed in
-- outbox_blocked_keys, and take turns in the order of `no`.
create or replace function {schema}.outbox_claim_per_key_v1(
    p_queue text, p_limit int, p_bytes bigint, p_full boolean, p_from bigint, p_due_from timestamptz,
    p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamptz[], p_turn int, p_max_per_key bigint)
  returns record language plpgsql
as $outbox$
declare
  v_max_window constant int := greatest(2048, p_limit + 16);
  v_window int := p_limit + 16;
  v_scan record;
  v_plan record;
begin
  -- 1. Read the next due and ready rows, and choose among them and the parked rows. If they are the start of a backlog, read more.
  loop
    v_scan := {schema}.outbox_claim_unordered_scan_v1(p_queue, v_window, null, p_full, p_from, p_due_from,
      p_watch, p_watch_from, p_watch_due_from, p_turn = 2);
    v_plan := {schema}.outbox_claim_per_key_plan_v1(p_queue, v_scan.batch, p_limit, p_bytes, p_turn, p_max_per_key);
    exit when v_plan.park is null or cardinality(v_scan.batch) < v_window or v_window = v_max_window;
    v_window := v_max_window;
  end loop;

  -- 2. Move the keys that have had their turn to the back, or remove them if they have no further parked job. The others in
  -- front have none either if a large backlog was cancelled, so check more of them in that case.
  if v_plan.served_keys is not null or v_plan.empty_keys is not null then
    with checked as materialized (
      select ctid as block_location, no = any(v_plan.served_keys || v_plan.empty_keys) as has_had_turn, (
          select seq from {schema}.outbox_tasks t
          where t.queue = p_queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
            and seq >= follow_from and settled_at is null and available_at is not null and available_at = 'infinity'
            and t.ctid <> all(coalesce(v_plan.batch, '{}'))
          order by seq limit 1) as next_seq
      from {schema}.outbox_blocked_keys b
      where queue = p_queue and released and no = any(v_plan.served_keys || v_plan.empty_keys || array(
        select no from {schema}.outbox_blocked_keys
        where v_plan.empty_keys is not null and queue = p_queue and released order by no limit v_max_window))),
    removed as (
      delete from {schema}.outbox_blocked_keys where ctid = any(array(select block_location from checked where next_seq is null)))
    update {schema}.outbox_blocked_keys b set no = default, follow_from = next_seq, since = now()
    from checked where b.ctid = block_location and has_had_turn and next_seq is not null;
  end if;

  -- 3. Park the rest.
  if v_plan.park is not null then perform {schema}.outbox_claim_park_busy_v1(p_queue, v_plan.park, v_max_window); end if;

  -- An empty batch tells the caller that there is progress but no job, and NULL that nothing can be done now.
  v_scan.batch := coalesce(v_plan.batch, case when v_plan.park is not null or v_plan.empty_keys is not null then '{}'::tid[] end);
  return v_scan;
end $outbox$;

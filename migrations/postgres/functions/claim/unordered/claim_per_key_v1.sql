-- Internal. Scans an unordered queue that has max_in_flight_per_key or parked rows. The caller holds the queue lock. The result is
-- that of outbox_claim_unordered_scan_v1.
--
-- Under the limit, most jobs with a key are either selected or parked, so that scans get past any backlog. The keys of parked rows
-- are listed in outbox_blocked_keys, and take turns in the order of `no`. If p_max_per_key is NULL, the claim parks nothing, and
-- takes the rows that are left from a time when the queue had the limit or was ordered.
create or replace function {schema}.outbox_claim_per_key_v1(
    p_queue text, p_is_jobs boolean, p_cursor record, p_turn text, p_max_rows int, p_max_bytes bigint, p_retries tid[],
    p_max_per_key bigint)
  returns record language plpgsql
as $outbox$
declare
  c_max_block_age constant int := 256;
  v_max_window constant int := greatest(2048, p_max_rows + 16);
  v_window int := p_max_rows + 16;
  v_wanted_window int;
  v_scan record;
  v_plan record;
begin
  -- 1. Read the next due and ready rows, and choose among them and the parked rows. If they are the start of a backlog, read more.
  loop
    v_scan := {schema}.outbox_claim_unordered_scan_v1(p_queue, p_cursor, p_turn, p_retries, v_window,
      p_max_bytes => 9223372036854775807, p_max_weight => 'infinity');
    v_plan := {schema}.outbox_claim_per_key_plan_v1(p_queue, v_scan.batch, p_max_rows, p_max_bytes, p_turn, p_retries,
      p_is_jobs, p_max_per_key, p_cursor.block_from);
    v_wanted_window := case when v_plan.park is null then p_max_rows + 16 + v_plan.room_for_waiting else v_max_window end;
    exit when v_wanted_window <= v_window or cardinality(v_scan.batch) < v_window;
    v_window := v_wanted_window;
  end loop;

  -- 2. Move the keys that have had their turn to the back, or remove them if they have no further parked row. The others in
  -- front have none either if a large backlog was cancelled, so check more of them in that case.
  --
  -- A retry is parked at its old seq, so a key's rows start in rounds: from its first parked row to the last row that existed
  -- when the round began. Each parked row therefore starts by the end of the next round, however many others fail or arrive.
  if v_plan.served_blocks is not null or v_plan.empty_blocks is not null then
    with checked as materialized (
      select b.ctid as block_location, b.ctid = any(v_plan.served_blocks || v_plan.empty_blocks) as has_had_turn,
        first_row.seq as first_seq,
        case when next_row.seq <= round_to then next_row.seq else first_row.seq end as new_round_from,
        case when next_row.seq <= round_to then round_to else p_cursor.last_seq end as new_round_to
      from {schema}.outbox_blocked_keys b
      left join {schema}.outbox_first_parked_v1(p_queue, aggregate_type, aggregate_id, follow_from, v_plan.batch) first_row on true
      left join {schema}.outbox_first_parked_v1(p_queue, aggregate_type, aggregate_id, round_from, v_plan.batch) next_row on true
      where b.ctid = any(v_plan.served_blocks || v_plan.empty_blocks || array(
        select ctid from {schema}.outbox_blocked_keys
        where v_plan.empty_blocks is not null and queue = p_queue and released and no >= p_cursor.block_from
        order by no limit v_max_window))),
    removed as (
      delete from {schema}.outbox_blocked_keys where ctid = any(array(select block_location from checked where first_seq is null)))
    update {schema}.outbox_blocked_keys b
    set no = default, follow_from = first_seq, since = now(), round_from = new_round_from, round_to = new_round_to
    from checked where b.ctid = block_location and has_had_turn and first_seq is not null;
    -- A key that stays at its limit for long would stop the cursor for blocks, so it moves to the back too.
    if v_plan.first_served_no - p_cursor.block_from > c_max_block_age then
      update {schema}.outbox_blocked_keys set no = default where ctid = (
        select case when no = p_cursor.block_from then ctid end from {schema}.outbox_blocked_keys
        where queue = p_queue and released and no >= p_cursor.block_from order by no limit 1);
    end if;
  end if;

  -- 3. Park the rest.
  if v_plan.park is not null then
    perform {schema}.outbox_claim_park_busy_v1(p_queue, v_plan.park, v_max_window, p_cursor.block_from);
  end if;

  -- 4. A claim of events leaves their available_at as it is. They must not stay parked, because their keys may have no block now.
  if not p_is_jobs and v_plan.served_blocks is not null then
    with made_due as (
      update {schema}.outbox_tasks set available_at = clock_timestamp()
      where ctid = any(v_plan.batch) and available_at is not distinct from 'infinity' returning ctid)
    select array(select ctid from made_due union all
      select ctid from {schema}.outbox_tasks where ctid = any(v_plan.batch) and available_at is distinct from 'infinity')
    into v_plan.batch;
  end if;

  v_scan.batch := v_plan.batch;
  v_scan.should_retry := v_plan.park is not null or v_plan.empty_blocks is not null;
  return v_scan;
end $outbox$;

-- Internal. Merges the waiting duplicates of the unique jobs in p_rows, which outbox_lease_jobs_v3 is about to lease. Returns the
-- new locations of the rows, without those duplicates. p_keep is true if completed jobs are kept instead of deleted.
--
-- Only jobs that have never started are merged, and those have no last_error. A duplicate is visible here only if its transaction
-- has committed, so the job that starts sees everything that the duplicate's producer wrote.
--
-- The job takes the payload of the newest duplicate with which the claim stays within p_max_bytes, and newer duplicates run later.
-- Earlier rows that keep waiting take that payload too, because they would otherwise undo this run.
--
-- A duplicate never blocks its key, so no block needs to be rebuilt. The function relies on the planner settings of its caller.
create or replace function {schema}.outbox_merge_jobs_v1(p_queue text, p_rows tid[], p_keep boolean, p_max_bytes bigint)
  returns tid[] language plpgsql
as $outbox$
declare
  -- The claim may hold the queue lock, so the work is bounded. Duplicates that remain are merged by their own first job.
  v_rows_left int := 4000;
  c_min_rows_per_job constant int := 10;
  v_selected_count int := cardinality(p_rows);
  v_now timestamptz := clock_timestamp();
  v_bytes_left bigint;
  v_job record;
  v_waiting tid[];
  v_merge record;
  v_updated record;
begin
  for v_job in
    select distinct on (aggregate_id, event_type) ctid as row_location, id, seq, aggregate_id, event_type,
      {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size,
      -- Unlike created_at, updated_at leaves out the time before a move or a replay, which was no delay.
      case when isfinite(available_at) then greatest(available_at - updated_at, '0') else '0' end + interval '1 s' as max_delay
    from {schema}.outbox_tasks
    where ctid = any(p_rows) and aggregate_type = 'outbox-unique' and last_error is null
    order by aggregate_id, event_type, seq
  loop
    v_waiting := array(
      select ctid from {schema}.outbox_tasks
      where queue = p_queue and aggregate_type = 'outbox-unique' and aggregate_id = v_job.aggregate_id
        and settled_at is null and available_at is not null
        and status = 'PENDING' and event_type = v_job.event_type and id <> v_job.id
      order by seq limit greatest(v_rows_left, c_min_rows_per_job) for update skip locked);
    continue when v_waiting = '{}';
    v_rows_left := v_rows_left - cardinality(v_waiting);
    if v_bytes_left is null then
      select greatest(p_max_bytes - sum({schema}.outbox_payload_size_v1(payload, payload_bytes)), 0) into v_bytes_left
      from {schema}.outbox_tasks where ctid = any(p_rows);
    end if;

    with waiting as materialized (
      select ctid as row_location, id, seq, {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size,
        -- A claim of an unordered queue can select several rows of a key.
        ctid = any(p_rows) as is_selected,
        last_error is null and (available_at <= v_now or available_at = 'infinity'
          or case when isfinite(available_at) then available_at - created_at <= v_job.max_delay end) as is_duplicate
      from {schema}.outbox_tasks where ctid = any(v_waiting)),
    room as (
      select v_bytes_left + v_job.payload_size + coalesce(sum(payload_size), 0) as bytes,
        count(*) + 1 = cardinality(p_rows) as is_only_job
      from waiting where is_duplicate and is_selected),
    newest as (
      select row_location, id, seq, payload_size from waiting, room where is_duplicate and (payload_size <= bytes or is_only_job)
      union all select v_job.row_location, v_job.id, v_job.seq, v_job.payload_size
      order by seq desc limit 1)
    select newest.*, room.bytes - newest.payload_size as bytes_left,
      array(select row_location from waiting where is_duplicate and seq <= newest.seq) as duplicates,
      array(select id from waiting where is_duplicate and seq <= newest.seq) as duplicate_ids,
      array(select row_location from waiting where not is_duplicate and not is_selected and seq < newest.seq) as earlier_rows
    into v_merge from newest, room;
    v_bytes_left := v_merge.bytes_left;

    with updated as (
      update {schema}.outbox_tasks t
      set payload = newest.payload, payload_bytes = newest.payload_bytes, content_type = newest.content_type, headers = newest.headers
      from (select * from {schema}.outbox_tasks where ctid = v_merge.row_location offset 0) newest
      where t.ctid = any(v_merge.earlier_rows || v_job.row_location)
        and (t.payload::text, t.payload_bytes, t.content_type, t.headers::text)
          is distinct from (newest.payload::text, newest.payload_bytes, newest.content_type, newest.headers::text)
      returning t.ctid as row_location, t.id)
    select coalesce((select row_location from updated where id = v_job.id), v_job.row_location) as job_location,
      array(select id from updated where id <> v_job.id) as earlier_ids
    into v_updated;
    p_rows := array_replace(p_rows, v_job.row_location, v_updated.job_location);

    -- A source must keep a request for as long as another row stands in for it.
    perform {schema}.outbox_source_record_copies_v1(array_agg(id), array_agg(original_id), array_agg(false))
    from (select v_job.id, unnest(v_merge.duplicate_ids) union all select unnest(v_updated.earlier_ids), v_merge.id) copy(id, original_id);

    if p_keep then
      perform {schema}.outbox_transition_v1(v_merge.duplicates, 'PUBLISHED', null, 'merged into ' || v_job.id, false, clock_timestamp());
    else
      delete from {schema}.outbox_tasks where ctid = any(v_merge.duplicates);
    end if;
    p_rows := array(select row_location from unnest(p_rows) row_location where row_location <> all(v_merge.duplicates));
  end loop;
  if cardinality(p_rows) < v_selected_count then
    -- Return the rate limit's tokens for the duplicates.
    perform {schema}.outbox_spend_tokens_v1(p_queue, cardinality(p_rows) - v_selected_count);
  end if;
  return p_rows;
end $outbox$;

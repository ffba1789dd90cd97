-- Internal. Completes the waiting duplicates of the unique jobs in p_rows, which outbox_lease_jobs_v2 is about to lease. Returns
-- p_rows without those duplicates. p_keep is true if completed jobs are kept instead of deleted.
--
-- Only jobs that have never started take part, and those have no last_error. A duplicate is visible here only if its transaction
-- has committed, so the job that starts sees everything that the duplicate's producer wrote.
--
-- A duplicate never blocks its key, so no block needs to be rebuilt. The function relies on the planner settings of its caller.
create or replace function {schema}.outbox_merge_jobs_v1(p_queue text, p_rows tid[], p_keep boolean) returns tid[] language plpgsql
as $outbox$
declare
  -- The claim may hold the queue lock, so the work is bounded. Duplicates that remain are merged by their own first job.
  v_rows_left int := 4000;
  v_selected_count int := cardinality(p_rows);
  v_job record;
  v_duplicates tid[];
begin
  for v_job in
    select distinct on (aggregate_id, event_type) id, aggregate_id, event_type from {schema}.outbox_tasks
    where ctid = any(p_rows) and aggregate_type = 'outbox-unique' and last_error is null
    order by aggregate_id, event_type, seq
  loop
    v_duplicates := array(
      select ctid from {schema}.outbox_tasks
      where queue = p_queue and aggregate_type = 'outbox-unique' and aggregate_id = v_job.aggregate_id
        and settled_at is null and available_at is not null
        and status = 'PENDING' and last_error is null and event_type = v_job.event_type and id <> v_job.id
      order by seq limit v_rows_left for update skip locked);
    continue when v_duplicates = '{}';
    if p_keep then
      perform {schema}.outbox_transition_v1(v_duplicates, 'PUBLISHED', null, 'merged into ' || v_job.id, false, clock_timestamp());
    else
      delete from {schema}.outbox_tasks where ctid = any(v_duplicates);
    end if;
    v_rows_left := v_rows_left - cardinality(v_duplicates);
    -- A claim of an unordered queue can select several duplicates.
    p_rows := array(select row_location from unnest(p_rows) row_location where row_location <> all(v_duplicates));
  end loop;
  if cardinality(p_rows) < v_selected_count then
    -- Return the rate limit's tokens for the duplicates.
    perform {schema}.outbox_spend_tokens_v1(p_queue, cardinality(p_rows) - v_selected_count);
  end if;
  return p_rows;
end $outbox$;

-- Changes when a waiting job runs, in the caller's transaction, and returns whether there was one. Applications call this function:
--
--   select outbox_reschedule_job('0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90', delay => '1 day');
--
-- Pass either delay or available_at. The function runs with the caller's privileges, and takes no queue lock.
create or replace function {schema}.outbox_reschedule_job(id uuid, delay interval default null, available_at timestamptz default null)
  returns boolean language plpgsql
  set search_path = pg_catalog, pg_temp set enable_seqscan = off set jit = off
as $outbox$
declare v_now timestamptz := clock_timestamp();
begin
  if num_nonnulls(delay, available_at) <> 1 then
    raise exception 'outbox_reschedule_job: exactly one of delay and available_at must be given'
      using errcode = 'invalid_parameter_value', hint = 'To run the job as soon as possible, pass a delay of 0.';
  elsif delay > interval '3650 days' or available_at > v_now + interval '3650 days' then
    raise exception 'outbox_reschedule_job: at most 3650 days are allowed'
      using errcode = 'invalid_parameter_value', hint = 'Schedule the job for an earlier time.';
  end if;
  -- A PENDING row with a settled_at fires outbox_on_update, which returns the row to its queue. With an error, it would hold its key.
  update {schema}.outbox_tasks t set status = 'PENDING', settled_at = v_now, last_error = null,
    available_at = coalesce(outbox_reschedule_job.available_at, v_now + delay)
  where t.id = outbox_reschedule_job.id and status = 'PENDING';
  return found;
end $outbox$;

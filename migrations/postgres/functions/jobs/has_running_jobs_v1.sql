-- Returns whether a queue has running jobs, including those whose lease has expired, which a heartbeat can renew. A relay or worker
-- calls this before it changes the ordering in a job queue's policy. No job is leased from then until its transaction ends.
create or replace function {schema}.outbox_has_running_jobs_v1(p_queue text) returns boolean language plpgsql
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  -- The advisory lock is for claims that do not lock the queue: see outbox_lease_jobs_v3. It comes first, because
  -- outbox_take_jobs_v1 can hold it while it waits for the queue.
  perform pg_advisory_xact_lock(hashtext({schema_literal}), hashtext(p_queue));
  perform from {schema}.outbox_queues where queue = p_queue for update;
  -- This statement's snapshot is newer than the locks, so it includes the claims that were in progress.
  return exists (select from {schema}.outbox_claims where queue = p_queue and job_id is not null);
end $outbox$;

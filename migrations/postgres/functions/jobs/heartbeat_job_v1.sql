-- Restarts a job's lease, even an expired one that has not been swept yet. A relay or worker process calls this for each job
-- heartbeat, with the job's id and claim token. Returns a job_status of outbox_lock_job_v1. The commit is durable, because the
-- worker relies on the new lease even if the database crashes.
create or replace function {schema}.outbox_heartbeat_job_v1(p_id uuid, p_token bigint) returns text language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set jit = off
as $outbox$
declare v_job record := {schema}.outbox_lock_job_v1(p_id, p_token); v_lease_until timestamptz;
begin
  if v_job.job_status = 'ok' then
    perform {schema}.outbox_require_flush_v1();
    v_lease_until := clock_timestamp() + (v_job.claim).lease_ms * interval '1 ms';
    update {schema}.outbox_claims set lease_until = v_lease_until where token = p_token;
    update {schema}.outbox_tasks set available_at = v_lease_until where ctid = v_job.row_ctid;
  end if;
  return v_job.job_status;
end $outbox$;

-- Internal. Locks the running jobs among p_ids, and returns their ids. outbox_change_events_v1 calls this to cancel running jobs.
-- A heartbeat locks a job only for a moment, so the function retries briefly. It omits a job that stays locked, for example by an
-- open transaction that has called outbox_ack.
--
-- The function has no planner settings of its own, and relies on those of its caller.
create or replace function {schema}.outbox_lock_running_events_v1(p_ids uuid[]) returns uuid[] language plpgsql
as $outbox$
declare v_running_ids uuid[]; v_locked_ids uuid[];
begin
  for v_attempt in 1 .. 10 loop
    v_running_ids := array(
      select t.id from {schema}.outbox_tasks t
      where t.id = any(p_ids) and (select job_id from {schema}.outbox_claims where token = t.claim_token) = t.id);
    v_locked_ids := array(
      select id from {schema}.outbox_tasks where id = any(v_running_ids) and status = 'PROCESSING' for update skip locked);
    exit when cardinality(v_locked_ids) = cardinality(v_running_ids);
    perform pg_sleep(0.02);
  end loop;
  return v_locked_ids;
end $outbox$;

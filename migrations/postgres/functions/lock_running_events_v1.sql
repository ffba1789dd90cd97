-- Internal. Locks the running jobs among p_ids, and returns their ids. A heartbeat locks a job only for a moment, so the function
-- retries briefly. It omits a job that stays locked, for example by an open transaction that has called outbox_ack.
-- The caller pins the plans.
create or replace function {schema}.outbox_lock_running_events_v1(p_ids uuid[]) returns uuid[] language plpgsql
as $outbox$
declare v_running uuid[]; v_locked uuid[];
begin
  for v_attempt in 1 .. 10 loop
    v_running := array(
      select t.id from {schema}.outbox_tasks t
      where t.id = any(p_ids) and (select job_id from {schema}.outbox_claims where token = t.claim_token) = t.id);
    v_locked := array(
      select id from {schema}.outbox_tasks where id = any(v_running) and status = 'PROCESSING' for update skip locked);
    exit when cardinality(v_locked) = cardinality(v_running);
    perform pg_sleep(0.02);
  end loop;
  return v_locked;
end $outbox$;

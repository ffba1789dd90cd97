-- Internal. Locks a job's claim and row without waiting, for outbox_heartbeat_job_v1 and outbox_settle_job_v1. job_status is one
-- of:
--
--   ok         The job is running. row_ctid is NULL if another transaction has locked the row.
--   cancelled  The claim exists, but the row has been changed or deleted manually.
--   busy       Another transaction has locked the claim.
--   lost       There is no such claim.
--
-- The function has no planner settings of its own, and relies on those of its caller.
create or replace function {schema}.outbox_lock_job_v1(
    p_id uuid, p_token bigint, out job_status text, out claim {schema}.outbox_claims, out row_ctid tid)
  language plpgsql
as $outbox$
begin
  select * into claim from {schema}.outbox_claims where token = p_token and job_id = p_id for update skip locked;
  if not found then
    perform from {schema}.outbox_claims where token = p_token and job_id = p_id;
    job_status := case when found then 'busy' else 'lost' end;
    return;
  end if;
  select ctid into row_ctid from {schema}.outbox_tasks
  where id = p_id and claim_token = p_token and status = 'PROCESSING' for no key update skip locked;
  if not found then
    perform from {schema}.outbox_tasks where id = p_id and claim_token = p_token and status = 'PROCESSING';
  end if;
  job_status := case when found then 'ok' else 'cancelled' end;
end $outbox$;

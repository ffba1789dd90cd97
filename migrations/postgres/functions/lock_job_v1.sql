-- Internal. Locks a job's claim and row without waiting. job_status is one of:
--   ok         the job is running. row_ctid is NULL if another transaction has locked the row.
--   cancelled  the claim exists, but the row has been changed or deleted manually
--   busy       another transaction has locked the claim
--   lost       there is no such claim
-- The caller pins the plans.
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

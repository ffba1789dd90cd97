-- Internal. Locks the queue for outbox_take_jobs_v1. Returns false if lock_timeout ends the wait, or if the queue has been paused or
-- reconfigured since outbox_take_jobs_inspect_v1 read it.
--
-- Unlike outbox_claim_v4, it waits for the lock. Giving up would cost as much as half a claim, and then a sleep.
create or replace function {schema}.outbox_take_jobs_lock_queue_v1(p_queue text, p_policy text, p_is_limited boolean)
  returns boolean language plpgsql
as $outbox$
declare
  v_queue {schema}.outbox_queues;
begin
  select * into v_queue from {schema}.outbox_queues where queue = p_queue for update skip locked;
  if not found then
    -- A timeout must neither undo the acks nor fill the server's log. The handler costs a subtransaction, so only a wait has it.
    begin
      select * into v_queue from {schema}.outbox_queues where queue = p_queue for update;
    exception when lock_not_available then return false;
    end;
  end if;
  return (v_queue.job_policy = p_policy and v_queue.limited = p_is_limited and not v_queue.paused
    and (v_queue.held_until > now()) is not true) is true;
end $outbox$;

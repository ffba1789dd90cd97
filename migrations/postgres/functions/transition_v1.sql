-- Internal. The one way for existing rows to enter or leave a queue, used by operator commands and by the trigger for plain SQL.
-- Gives the rows this status and makes the other columns agree. A NULL p_queue or p_settled_at keeps the row's own. A FAILED row
-- is a dead letter unless p_receipt is 'cancelled' or 'discarded'.
-- The caller pins the plans, and has the keys' blocks rebuilt afterwards.
create or replace function {schema}.outbox_transition_v1(
    p_rows tid[], p_status {schema}.outbox_status, p_queue text, p_receipt text, p_reset_counts boolean, p_settled_at timestamptz,
    p_keep_backoff boolean default false)
  returns void language plpgsql
as $outbox$
declare
  -- The clock, not now(): relays watch a transaction from when it has its id, which is after it began.
  v_now timestamptz := clock_timestamp();
  v_given_up boolean := coalesce(p_receipt in ('cancelled', 'discarded'), false);
  v_triggers_off text := set_config('outbox.in_transition', 'on', true);
begin
  if p_status in ('PENDING', 'PROCESSING') then
    -- A row in flight is taken out of its claim. A delayed row keeps its time.
    update {schema}.outbox_tasks t set status = 'PENDING', queue = coalesce(p_queue, queue),
      available_at = case
        when (last_error is null or p_keep_backoff) and isfinite(available_at) and available_at > v_now then available_at
        when (select not ordered from {schema}.outbox_queues q where q.queue = coalesce(p_queue, t.queue)) then v_now
        -- A dead letter that blocks its key is retried alone, like any other blocking event.
        when last_error is not null and (select hold_after = t.seq and not released from {schema}.outbox_blocked_keys b
          where b.queue = coalesce(p_queue, t.queue) and b.aggregate_type = t.aggregate_type and b.aggregate_id = t.aggregate_id
          limit 1) then v_now
        else 'infinity' end,
      retry_count = case when p_reset_counts then 0 else retry_count end,
      lost_count = case when p_reset_counts then 0 else lost_count end,
      settled_at = null, failed_at = null, receipt = null, claim_token = null, held_since = null, updated_at = now()
    where ctid = any(p_rows);
  else
    update {schema}.outbox_tasks set status = p_status, queue = coalesce(p_queue, queue),
      -- A delayed row keeps its time, because it may be restored.
      available_at = case when last_error is null and isfinite(available_at) and available_at > v_now then available_at end,
      settled_at = coalesce(p_settled_at, settled_at, now()),
      failed_at = case when p_status = 'FAILED' and not v_given_up then coalesce(failed_at, now()) end,
      receipt = case when p_status = 'FAILED' or not v_given_up then p_receipt end,
      claim_token = null, held_since = null, updated_at = now()
    where ctid = any(p_rows);
  end if;
  v_triggers_off := set_config('outbox.in_transition', '', true);
end $outbox$;

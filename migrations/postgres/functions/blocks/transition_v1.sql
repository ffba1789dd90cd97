-- Internal. Gives the rows at the locations p_rows a new status, and makes their other columns consistent with it. This is the
-- only way for existing rows to enter or leave a queue. Operator commands use it through outbox_change_events_v1, and plain SQL
-- updates through outbox_on_update. The caller must then make sure that outbox_rebuild_blocks_v1 is called for the rows' keys.
--
-- A NULL p_queue or p_settled_at keeps the row's own value. A FAILED row is a dead letter unless p_receipt is 'cancelled' or
-- 'discarded'. For rows that become PENDING, p_reset_counts resets retry_count and lost_count, and p_keep_backoff keeps a future
-- available_at even if the row has an error.
--
-- The function has no planner settings of its own, and relies on those of its caller.
create or replace function {schema}.outbox_transition_v1(
    p_rows tid[], p_status {schema}.outbox_status, p_queue text, p_receipt text, p_reset_counts boolean, p_settled_at timestamptz,
    p_keep_backoff boolean default false)
  returns void language plpgsql
as $outbox$
declare
  -- Use the clock instead of now(), which is the start of the transaction. A relay's scan cursor tracks a transaction only from
  -- when it has an id, and may have moved past the start time by then.
  v_now timestamptz := clock_timestamp();
  v_is_cancelled_or_discarded boolean := coalesce(p_receipt in ('cancelled', 'discarded'), false);
  -- The triggers for manual changes do not fire while this setting is on.
  v_triggers_off text := set_config('outbox.in_transition', 'on', true);
begin
  if p_status in ('PENDING', 'PROCESSING') then
    -- A row in flight is taken out of its claim. A delayed row keeps its time. In an ordered queue, other rows are parked
    -- (available_at is infinity), so that they cannot overtake earlier events with the same key.
    update {schema}.outbox_tasks t set status = 'PENDING', queue = coalesce(p_queue, queue),
      available_at = case
        when (last_error is null or p_keep_backoff) and isfinite(available_at) and available_at > v_now then available_at
        when (select not ordered from {schema}.outbox_queues q where q.queue = coalesce(p_queue, t.queue)) then v_now
        -- An urgent job without a key has no order to keep, and a parked row has no priority.
        when aggregate_type = 'outbox-job' and priority > 0 then v_now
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
      failed_at = case when p_status = 'FAILED' and not v_is_cancelled_or_discarded then coalesce(failed_at, now()) end,
      receipt = case when p_status = 'FAILED' or not v_is_cancelled_or_discarded then p_receipt end,
      claim_token = null, held_since = null, updated_at = now()
    where ctid = any(p_rows);
  end if;
  v_triggers_off := set_config('outbox.in_transition', '', true);
end $outbox$;

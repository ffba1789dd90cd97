-- Internal. Stage 2 of outbox_claim_v4 for an unordered queue. Its claims lock rows instead of the queue, so any number of them can
-- run at once. The queue is locked only if it has max_in_flight_per_key or parked rows, because its claims then count the running
-- jobs and maintain the blocks.
create or replace function {schema}.outbox_claim_check_queue_v1(
    p_queue text, p_is_jobs boolean, p_cursor record,
    out refusal text,       -- The outcome if the claim cannot proceed: Busy, Unknown or Paused.
    out is_limited boolean, -- Whether the queue has a rate limit or max_in_flight.
    out max_per_key bigint, -- The max_in_flight_per_key of a job queue, or NULL.
    out has_blocks boolean, -- Whether any key is listed as having parked rows.
    out next_block_from bigint)
  language plpgsql
as $outbox$
declare
  v_is_paused boolean;
  v_is_unordered boolean;
  v_has_late_changes boolean;
begin
  select paused or held_until > now(), not ordered and unblock_after_no is null, limited,
    case when p_is_jobs then job_policy::json ->> 'max_in_flight_per_key' end,
    (select no from {schema}.outbox_blocked_keys where queue = p_queue and released and no >= p_cursor.block_from order by no limit 1)
      is not null
  into v_is_paused, v_is_unordered, is_limited, max_per_key, has_blocks
  from {schema}.outbox_queues where queue = p_queue;
  if not found then refusal := 'Unknown'; return; end if;
  -- A paused queue keeps its blocks, because ordering may be turned on again before anything is claimed.
  if v_is_paused then refusal := 'Paused'; return; end if;
  next_block_from := p_cursor.block_from;
  -- A manual change that began while the queue was ordered can commit parked rows at any time.
  v_has_late_changes := p_cursor.is_full_scan and {schema}.outbox_has_changed_keys_v1(p_queue, '-infinity');
  if v_is_unordered and max_per_key is null and not has_blocks and not v_has_late_changes then return; end if;

  -- Lock the queue. Nothing is found if another claim has the lock, or if the limit per key has just changed.
  select not ordered and unblock_after_no is null into v_is_unordered from {schema}.outbox_queues
  where queue = p_queue
    and (not p_is_jobs or (job_policy::json ->> 'max_in_flight_per_key')::bigint is not distinct from max_per_key)
  for update skip locked;
  if not found then refusal := 'Busy'; return; end if;
  -- Turn ordering off if the queue is new or was ordered. That can take several claims, during which unblock_after_no is set.
  if v_has_late_changes or v_is_unordered is not true then
    v_is_unordered := {schema}.outbox_change_ordering_v1(p_queue, false);
  end if;
  if not v_is_unordered then refusal := 'Busy'; return; end if;
  -- Only the holder of the queue lock creates a block, so only that claim can advance the cursor for blocks.
  select least(first_block.no, case when is_called then last_value + 1 else 1 end), first_block.no is not null
  into next_block_from, has_blocks
  from {schema}.outbox_blocked_keys_no_seq left join (
    select no from {schema}.outbox_blocked_keys
    where queue = p_queue and released and no >= p_cursor.block_from order by no limit 1) first_block on true;
end $outbox$;

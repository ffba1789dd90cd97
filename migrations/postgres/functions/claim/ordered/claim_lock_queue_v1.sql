-- Internal. Stage 2 of outbox_claim_v4 for an ordered queue: locks the queue, so that only one claim at a time selects its rows.
-- Every later statement has a newer snapshot, and sees the work of the previous lock holder.
create or replace function {schema}.outbox_claim_lock_queue_v1(
    p_queue text,
    out refusal text,       -- The outcome if the claim cannot proceed: Busy, Unknown or Paused.
    out is_limited boolean) -- Whether the queue has a rate limit or max_in_flight.
  language plpgsql
as $outbox$
declare
  -- A wait for a row lock must be short, because it holds up all other claims of the queue.
  v_ignored text := set_config('lock_timeout', '200ms', true);
  v_is_paused boolean;
  v_is_ordered boolean;
begin
  -- A cancel or a move sets held_until, to pause the queue for as long as it lasts.
  select paused or held_until > now(), ordered and block_after_seq is null, limited into v_is_paused, v_is_ordered, is_limited
  from {schema}.outbox_queues where queue = p_queue for update skip locked;
  if not found then
    refusal := case when exists (select from {schema}.outbox_queues where queue = p_queue) then 'Busy' else 'Unknown' end;
    return;
  end if;
  -- This excludes nobody. It lets a relay that finds the queue locked tell a claim from a settle or a repair.
  v_ignored := pg_try_advisory_xact_lock_shared(hashtext(p_queue), hashtext({schema_literal} || ' claim'));
  -- Turn ordering on if the queue is new or was unordered. That can take several claims, during which block_after_seq is set.
  if v_is_ordered is not true then v_is_ordered := {schema}.outbox_change_ordering_v1(p_queue, true); end if;
  refusal := case when v_is_paused then 'Paused' when not v_is_ordered then 'Busy' end;
end $outbox$;

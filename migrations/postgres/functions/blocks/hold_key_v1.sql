-- Internal. Blocks the ordering key (p_type, p_id), so that its later events wait for the event p_seq. It creates or updates the
-- key's block (its row in outbox_blocked_keys), and records the error p_reason there. The settle and sweep functions call
-- this while they hold the lock on the queue's row. p_block_from is the claim's next_block_from, which is the lowest `no` to
-- search, or 0.
--
-- If the key is already unblocked (`released`) at an earlier seq, it stays unblocked, because the parked events between the two
-- positions still have to be delivered. A later claim's lookup of parked events stops at p_seq, and makes it the blocking event.
--
-- The `since` of a new block is the time at which the event began to wait. The caller is about to overwrite the event's
-- available_at, and the age of the oldest event must not restart at a failed attempt.
create or replace function {schema}.outbox_hold_key_v1(
    p_queue text, p_block_from bigint, p_type text, p_id text, p_seq bigint, p_reason text)
  returns void language plpgsql
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  -- The queue may have stopped being ordered since the claim. Turning ordering on again blocks the keys of retried rows.
  if (select not ordered from {schema}.outbox_queues where queue = p_queue) then return; end if;
  update {schema}.outbox_blocked_keys set
    hold_after = least(hold_after, p_seq), released = released and hold_after < p_seq,
    follow_from = least(follow_from, p_seq), reason = p_reason
  -- The key's current block has its highest `no`, so the descending scan skips the dead versions of earlier blocks.
  where ctid = (
    select ctid from {schema}.outbox_blocked_keys
    where queue = p_queue and aggregate_type = p_type and aggregate_id = p_id and no >= p_block_from order by no desc limit 1);
  if not found then
    insert into {schema}.outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, follow_from, reason, since)
    values (p_queue, p_type, p_id, p_seq, p_seq, p_reason, least(now(), coalesce(
      (select created_at from {schema}.outbox_tasks
        where queue = p_queue and seq = p_seq and settled_at is null and available_at is null limit 1),
      (select available_at from {schema}.outbox_tasks
        where queue = p_queue and aggregate_type = p_type and aggregate_id = p_id and seq = p_seq
          and settled_at is null and available_at is not null limit 1))));
  end if;
end $outbox$;

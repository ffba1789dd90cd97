-- Internal. Parks up to p_max ready rows of keys with a backlog (busy keys), so that later scans reach other keys. The caller is a
-- claim, which holds the queue lock. p_block_from is the cursor for blocks. Returns the number of parked rows.
--
-- Each key gets a released block, as after a manual change. Its earlier rows stay ready or in flight, and claims do not let
-- parked rows overtake those. The block is dated from its first row, because the oldest-event age is measured from that date.
create or replace function {schema}.outbox_claim_park_busy_v1(p_queue text, p_rows tid[], p_max int, p_block_from bigint)
  returns int language plpgsql
as $outbox$
begin
  p_rows := array(select ctid from {schema}.outbox_tasks where ctid = any(p_rows) order by seq limit p_max);
  insert into {schema}.outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, released, follow_from, since)
  select p_queue, key_type, key_id, first_seq - 1, true, first_seq, first_created_at
  from (
    select aggregate_type as key_type, aggregate_id as key_id, min(seq) as first_seq, min(created_at) as first_created_at
    from {schema}.outbox_tasks where ctid = any(p_rows) group by key_type, key_id) busy_keys
  where (select no from {schema}.outbox_blocked_keys
    where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id and no >= p_block_from
    order by no desc limit 1) is null
  order by first_seq;
  return {schema}.outbox_claim_park_v1(p_queue, p_park => p_rows, p_early_rows => p_rows, p_block_from => p_block_from);
end $outbox$;

-- Parks up to p_max ready rows of busy keys, so that later scans reach other keys. The caller is a claim, which holds the
-- queue's lock. Returns the number of parked rows.
--
-- Each key gets a released block, as after a manual change. Its earlier rows stay ready or in flight, and claims do not let
-- parked rows overtake those. The block is dated from its first row, because the oldest-event age is measured from that date.
create or replace function {schema}.outbox_claim_park_busy_v1(p_queue text, p_rows tid[], p_max int)
  returns int language plpgsql
as $outbox$
begin
  p_rows := array(select ctid from {schema}.outbox_tasks where ctid = any(p_rows) order by seq limit p_max);
  insert into {schema}.outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, released, follow_from, since)
  select p_queue, a, i, seq - 1, true, seq, since
  from (select aggregate_type a, aggregate_id i, min(seq) seq, min(created_at) since
    from {schema}.outbox_tasks where ctid = any(p_rows) group by 1, 2) key
  where (select no from {schema}.outbox_blocked_keys
    where queue = p_queue and aggregate_type = key.a and aggregate_id = key.i limit 1) is null
  order by seq;
  return {schema}.outbox_claim_park_v1(p_queue, p_rows, p_rows, true);
end $outbox$;

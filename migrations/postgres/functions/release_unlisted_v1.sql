-- Internal. Makes the parked rows of an unordered queue due if no row in outbox_blocked_keys leads to them. A manual change leaves
-- such a row if it commits just after the queue has stopped being ordered. The safety scan of a queue with max_in_flight_per_key
-- calls this, before it locks the queue.
create or replace function {schema}.outbox_release_unlisted_v1(p_queue text) returns void language plpgsql
as $outbox$
begin
  update {schema}.outbox_tasks set available_at = clock_timestamp(), updated_at = now()
  where ctid = any(array(
    select row_location from (
      select aggregate_type as key_type, aggregate_id as key_id, min(seq) as first_seq from {schema}.outbox_tasks
      where queue = p_queue and settled_at is null and available_at is not null and available_at = 'infinity'
      group by 1, 2
      having (select released and follow_from <= min(outbox_tasks.seq) from {schema}.outbox_blocked_keys b
        where b.queue = p_queue and b.aggregate_type = outbox_tasks.aggregate_type and b.aggregate_id = outbox_tasks.aggregate_id
        order by no desc limit 1) is not true) unlisted,
    lateral (
      select ctid as row_location from {schema}.outbox_tasks
      where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id and seq >= first_seq
        and settled_at is null and available_at is not null and available_at = 'infinity' and status = 'PENDING'
      order by seq for update skip locked) parked));
end $outbox$;

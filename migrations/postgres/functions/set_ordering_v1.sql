-- Internal. Records whether a queue is ordered, which tells outbox_on_update whether to park rows. It also adapts the waiting
-- rows and the blocks of their keys (the rows in outbox_blocked_keys) to that ordering. The claim functions call this when the
-- recorded ordering differs from theirs, during the safety scan of an unordered queue, and after max_in_flight_per_key is removed.
create or replace function {schema}.outbox_set_ordering_v1(p_queue text, p_ordered boolean) returns void
  language plpgsql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
declare v_was_ordered boolean := (select ordered from {schema}.outbox_queues where queue = p_queue);
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  update {schema}.outbox_queues set ordered = p_ordered where queue = p_queue and ordered is distinct from p_ordered;
  if p_ordered and not v_was_ordered then
    -- Turning ordering off made the parked rows due. Without an error they would now count as delayed, and later rows of their
    -- keys could overtake them, so park them again. A delayed row that is due takes its place in seq order either way.
    with parked as (
      update {schema}.outbox_tasks set available_at = 'infinity', updated_at = now()
      where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at <= clock_timestamp()
        and status = 'PENDING' and last_error is null and aggregate_type <> 'outbox-job'
      returning aggregate_type, aggregate_id, seq)
    insert into {schema}.outbox_changed_keys (queue, aggregate_type, aggregate_id, seq)
    select p_queue, aggregate_type, aggregate_id, min(seq) from parked group by 2, 3 order by 4;
    -- Claims find a running job through the block of its key.
    insert into {schema}.outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, released, follow_from, since)
    select p_queue, key_type, key_id, seq_from - 1, true, seq_from, claimed_at from {schema}.outbox_claims
    where queue = p_queue and key_id is not null and not exists (
      select from {schema}.outbox_blocked_keys where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id);
  end if;
  if p_ordered then
    -- Rows have no block if they were retried while the queue was unordered, or requeued by an older release.
    insert into {schema}.outbox_changed_keys (queue, aggregate_type, aggregate_id, seq)
    select p_queue, aggregate_type, aggregate_id, min(seq) from {schema}.outbox_tasks t
    where queue = p_queue and settled_at is null and available_at < 'infinity' and last_error is not null
      and (select follow_from <= t.seq from {schema}.outbox_blocked_keys b
        where b.queue = p_queue and b.aggregate_type = t.aggregate_type and b.aggregate_id = t.aggregate_id limit 1) is not true
    group by 2, 3 order by 4;
  else
    -- An unordered queue has no blocked keys, so make its parked rows due.
    delete from {schema}.outbox_changed_keys where queue = p_queue;
    delete from {schema}.outbox_blocked_keys where queue = p_queue;
    update {schema}.outbox_tasks set available_at = clock_timestamp(), updated_at = now()
    where queue = p_queue and settled_at is null and available_at is not null and available_at = 'infinity'
      and status = 'PENDING';
  end if;
end $outbox$;

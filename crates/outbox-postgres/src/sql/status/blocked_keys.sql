-- Returns blocked keys, each with its blocking event if that still exists. Keys that need operator action are
-- selected first, then those blocked the longest. Only the first 2,000 keys are considered, using single-row
-- index lookups. To find those, at most 20,000 entries are read, since healthy jobs have entries too.
-- Waiting events are counted up to 1,000 per key, and up to 100,000 in total.
with blocked as materialized (
  select b.*, head.id, head.event_type, head.status, head.is_failed, head.last_error
  from (
    select * from (select * from {schema}.outbox_blocked_keys where not released order by no limit 20000) b
    where queue not in (select queue from {schema}.outbox_queues where job_policy is not null) or {job_blocks_key}
    order by no limit 2000) b
  left join lateral (
    (select id, event_type, status::text, false as is_failed, last_error from {schema}.outbox_tasks t
      where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
        and seq = b.hold_after and settled_at is null and available_at is not null)
    union all
    (select id, event_type, status::text, true, last_error from {schema}.outbox_tasks t
      where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
        and seq = b.hold_after and failed_at is not null)
    union all
    (select id, event_type, status::text, false, last_error from {schema}.outbox_tasks t
      where t.queue = b.queue and seq = b.hold_after and settled_at is null and available_at is null)
    limit 1) head on true
  order by coalesce(head.is_failed, true) desc, b.since limit $1),
cap as materialized (select least(1000, 100000 / greatest(count(*), 1)) as cap from blocked)
select /*escape*/(b.queue) as queue, /*escape*/(b.aggregate_type) as aggregate_type, /*escape*/(b.aggregate_id) as aggregate_id,
  extract(epoch from clock_timestamp() - b.since)::float8 as held_for,
  /*escape*/(split_part(coalesce(b.last_error, b.reason), chr(10), 1)) as reason, cap.cap,
  b.id, /*escape*/(b.event_type) as event_type, b.status, b.is_failed, (
    select count(*) from (
      select from {schema}.outbox_tasks t
      where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
        and seq > b.hold_after and settled_at is null and available_at is not null
      order by seq limit cap.cap) x) as waiting
from blocked b cross join cap

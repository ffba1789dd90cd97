-- Returns blocked keys, each with its blocking event if that still exists. Keys that need operator action are
-- selected first, then those blocked the longest. Only the first 2,000 keys are considered, using single-row
-- index lookups. To find those, at most 20,000 entries are read, since healthy jobs have entries too.
with blocked as materialized (
  select b.*, head.id, head.event_type, head.status, head.is_failed
  from (
    select * from (select * from {schema}.outbox_blocked_keys where not released order by no limit 20000) b
    where queue not in (select queue from {schema}.outbox_queues where job_policy is not null) or {job_blocks_key}
    order by no limit 2000) b
  left join lateral (
    (select id, event_type, status::text, false as is_failed from {schema}.outbox_tasks t
      where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
        and seq = b.hold_after and settled_at is null and available_at is not null)
    union all
    (select id, event_type, status::text, true from {schema}.outbox_tasks t
      where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
        and seq = b.hold_after and failed_at is not null)
    union all
    (select id, event_type, status::text, false from {schema}.outbox_tasks t
      where t.queue = b.queue and seq = b.hold_after and settled_at is null and available_at is null)
    limit 1) head on true
  order by coalesce(head.is_failed, true) desc, b.since limit $1)
select /*escape*/(b.queue) as queue, /*escape*/(b.aggregate_type) as aggregate_type, /*escape*/(b.aggregate_id) as aggregate_id,
  extract(epoch from clock_timestamp() - b.since)::float8 as held_for, /*escape*/(b.reason) as reason,
  b.id, /*escape*/(b.event_type) as event_type, b.status, b.is_failed, (
    select count(*) from (
      select from {schema}.outbox_tasks t
      where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
        and seq > b.hold_after and settled_at is null and available_at is not null
      order by seq limit 1000) x) as waiting
from blocked b

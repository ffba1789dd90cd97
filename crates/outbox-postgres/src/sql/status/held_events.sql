-- Returns the held rows among the first $2 rows of queue $1 that have an available_at.
select id, /*escape*/(aggregate_type) as aggregate_type, /*escape*/(aggregate_id) as aggregate_id,
  not exists (select from {schema}.outbox_queues
    where queue = /*unescape*/($1) and not ordered and job_policy::json ->> 'max_in_flight_per_key' is null) as has_blocks
from (
  select id, seq, aggregate_type, aggregate_id, status, available_at from {schema}.outbox_tasks
  where queue = /*unescape*/($1) and settled_at is null and available_at is not null
  order by aggregate_type, aggregate_id, seq limit $2) t
where status = 'PENDING' and available_at = 'infinity' and (
    select follow_from <= t.seq from {schema}.outbox_blocked_keys b
    where b.queue = /*unescape*/($1) and b.aggregate_type = t.aggregate_type and b.aggregate_id = t.aggregate_id
    order by no desc limit 1) is not true
  -- The rows of a manual change have no blocks until a claim or a sweep processes that change.
  and not {schema}.outbox_has_changed_keys_v1(/*unescape*/($1), '-infinity')
order by seq

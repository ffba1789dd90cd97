-- Counts up to $2 rows of queue $1 that have been waiting for $4 milliseconds. The queue has no ready rows below seq $3.
-- Each ORDER BY makes the planner use an index. Snoozed jobs and deliveries to endpoints count only while they are due.
with this as materialized (
  select exists (select from {schema}.outbox_queues where queue = /*unescape*/($1) and job_policy is not null) as has_jobs)
select count(*) from (
  (select from {schema}.outbox_tasks
    where queue = /*unescape*/($1) and seq >= $3 and settled_at is null and available_at is null
      and created_at <= now() - $4 * interval '1 millisecond'
    order by seq limit $2)
  union all
  (select from {schema}.outbox_tasks
    where queue = /*unescape*/($1) and settled_at is null and available_at < 'infinity'
      and available_at <= now() - $4 * interval '1 millisecond'
      and (held_since is null or aggregate_type like 'endpoint:%' or (select has_jobs from this))
    order by available_at, seq limit $2)
  union all
  (select from {schema}.outbox_tasks
    where queue = /*unescape*/($1) and settled_at is null and held_since <= now() - $4 * interval '1 millisecond'
      and aggregate_type not like 'endpoint:%' and not (select has_jobs from this)
    order by held_since limit $2)
  union all
  select from {schema}.outbox_blocked_keys b cross join lateral (
    select from {schema}.outbox_tasks t
    where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
      and seq >= b.follow_from and settled_at is null and available_at is not null and available_at = 'infinity'
      and created_at <= now() - $4 * interval '1 millisecond' and held_since is null
    order by seq limit $2) parked
  where b.queue = /*unescape*/($1) and b.aggregate_type not like 'endpoint:%'
  limit $2) waiting

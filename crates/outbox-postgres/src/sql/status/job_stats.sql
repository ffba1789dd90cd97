-- Returns the figures for the waiting jobs of queue $1, reading at most $2 rows per index. $3 is true if the
-- queue is ordered, and $4 is its max_retries. The queue has no ready rows below seq $5. $6 is its max_in_flight_per_key, or NULL.
with timed as materialized (
  select available_at, aggregate_type, aggregate_id, seq, status, greatest(retry_count, lost_count) as used, max_retries
  from {schema}.outbox_tasks
  where queue = /*unescape*/($1) and settled_at is null and available_at < 'infinity'
  order by available_at, seq limit $2),
-- Ready jobs, due jobs, and the parked jobs that are first in line for their key.
due as materialized (
  (select created_at as since, aggregate_type, aggregate_id, seq from {schema}.outbox_tasks
    where queue = /*unescape*/($1) and seq >= $5 and settled_at is null and available_at is null and status = 'PENDING'
    order by seq limit $2)
  union all
  select available_at, aggregate_type, aggregate_id, seq from timed where status = 'PENDING' and available_at <= now()
  union all
  select greatest(b.since, first.created_at), b.aggregate_type, b.aggregate_id, first.seq
  from (select * from {schema}.outbox_blocked_keys where queue = /*unescape*/($1) limit $2) b
  cross join lateral (
    select created_at, available_at, seq from {schema}.outbox_tasks t
    where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
      and seq >= b.follow_from and settled_at is null and available_at is not null
      and (available_at = 'infinity' or last_error is not null)
    order by seq limit 1) first
  where first.available_at = 'infinity'),
-- The keys that cannot start another job. They are read once, because an old snapshot keeps each key's deleted claims in the index.
full_keys as materialized (
  select key_type, key_id from {schema}.outbox_claims where $3 and queue = /*unescape*/($1) and key_id is not null
  union all
  select slot_key_type, slot_key_id from {schema}.outbox_claims
  where $6::bigint is not null and queue = /*unescape*/($1) and slot_key_id is not null group by 1, 2 having count(*) >= $6)
select
  (select count(*) from timed where used > 0 and used >= coalesce(max_retries, $4)) as last_attempt,
  (select count(*) from (
    select aggregate_type from {schema}.outbox_tasks
    where $3 and queue = /*unescape*/($1) and settled_at is null and available_at is null and priority > 0
    order by priority desc, seq limit $2) x where aggregate_type <> 'outbox-job') as priority_ignored,
  -- Sorting first lets the lookups stop at the first claimable job.
  (select (extract(epoch from now()) - extract(epoch from d.since))::float8
    from (select * from due where (aggregate_type, aggregate_id) not in (select * from full_keys) order by since offset 0) d
    where not $3 or coalesce(
      -- After outbox_ack, the key's row in outbox_blocked_keys remains until the next claim, so check that the job still blocks
      -- the key. Reading the newest block first skips the deleted ones.
      (select false from (
          select * from {schema}.outbox_blocked_keys
          where queue = /*unescape*/($1) and aggregate_type = d.aggregate_type and aggregate_id = d.aggregate_id
          order by no desc limit 1) b, lateral (
          select from {schema}.outbox_tasks t
          where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
            and seq = b.hold_after and settled_at is null and available_at is not null
          union all
          select from {schema}.outbox_tasks t
          where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
            and seq = b.hold_after and failed_at is not null
          limit 1) head
        where not b.released and b.hold_after < d.seq),
      true)
    order by d.since limit 1) as due_for

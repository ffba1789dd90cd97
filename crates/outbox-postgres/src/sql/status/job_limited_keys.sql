-- Returns the keys of queue $1 that have waiting jobs and at least $2 leases. The columns are those of outstanding.sql.
with full_keys as materialized (
  select slot_key_type as key_type, slot_key_id as key_id,
    (array_agg(job_id order by claimed_at))[1] as id, max(claimed_at) as last_start
  from {schema}.outbox_claims where queue = /*unescape*/($1) and slot_key_id is not null group by 1, 2 having count(*) >= $2),
-- Claims do not park the first jobs with a priority.
unparked as materialized (
  (select seq, created_at as since, aggregate_type, aggregate_id from {schema}.outbox_tasks
    where queue = /*unescape*/($1) and settled_at is null and available_at is null and priority > 0
    order by priority desc, seq limit 1000)
  union all
  (select seq, available_at, aggregate_type, aggregate_id from {schema}.outbox_tasks
    where queue = /*unescape*/($1) and settled_at is null and available_at < 'infinity' and available_at <= now()
      and status = 'PENDING'
    order by available_at, seq limit 1000))
select id, seq, /*escape*/(key_type) as aggregate_type, /*escape*/(key_id) as aggregate_id, count(*) over () as count,
  (extract(epoch from now()) - extract(epoch from greatest(last_start, since)))::float8 as age
from full_keys, lateral (
  (select seq, created_at as since from {schema}.outbox_tasks
    where queue = /*unescape*/($1) and aggregate_type = key_type and aggregate_id = key_id
      and settled_at is null and available_at is not null and available_at = 'infinity'
    order by seq limit 1)
  union all
  select seq, since from unparked where aggregate_type = key_type and aggregate_id = key_id
  limit 1) first_waiting
order by age desc, seq

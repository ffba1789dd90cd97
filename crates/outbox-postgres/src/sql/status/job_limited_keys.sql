-- Returns the keys of queue $1 that have parked jobs and at least $2 leases. The columns are those of outstanding.sql.
with full_keys as materialized (
  select slot_key_type as key_type, slot_key_id as key_id,
    (array_agg(job_id order by claimed_at))[1] as id, max(claimed_at) as last_start
  from {schema}.outbox_claims where queue = /*unescape*/($1) and slot_key_id is not null group by 1, 2 having count(*) >= $2)
select id, seq, /*escape*/(key_type) as aggregate_type, /*escape*/(key_id) as aggregate_id, count(*) over () as count,
  (extract(epoch from now()) - extract(epoch from greatest(last_start, created_at)))::float8 as age
from full_keys, lateral (
  select seq, created_at from {schema}.outbox_tasks
  where queue = /*unescape*/($1) and aggregate_type = key_type and aggregate_id = key_id
    and settled_at is null and available_at is not null and available_at = 'infinity'
  order by seq limit 1) first_parked
order by age desc, seq

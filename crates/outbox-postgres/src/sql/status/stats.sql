-- Returns statistics for every queue, including unregistered queues that have rows.
--
-- Counting stops at $1 rows, to avoid reading a large backlog on every call. Beyond that limit, the number of
-- ready rows is estimated from how closely the seq values of the counted rows are spaced, and from the queue's last seq.
--
-- $2 and $3 list queues and the seq below which each has no ready rows. Starting there skips the index
-- entries of delivered rows, which vacuum cannot remove while an old snapshot is open.
with names as (
  select queue, coalesce(start, 0) as start,
    queue in (select queue from {schema}.outbox_queues where job_policy is not null) as has_jobs
  from (select queue from {schema}.outbox_queues union select {schema}.outbox_strange_queues_v1()) q(queue)
  left join unnest($2::text[], $3::bigint[]) known(queue, start) using (queue))
select /*escape*/(n.queue) as queue,
  r.pending + p.pending + case when r.counted < $1 then 0
    else (
      select ((seq - r.newest)::numeric * r.counted / (r.newest - r.oldest + 1))::bigint from {schema}.outbox_tasks t
      where t.queue = n.queue and settled_at is null and available_at is null order by seq desc limit 1) end as pending,
  -- Running jobs may lie beyond the parked rows that are counted.
  r.processing + greatest(p.processing,
    (select count(job_id) from {schema}.outbox_claims c where n.has_jobs and c.queue = n.queue)) as processing,
  (select count(*) from (
    select from {schema}.outbox_tasks t where t.queue = n.queue and failed_at is not null limit $1) f) as failed,
  -- Do not count unblocked keys that have no recorded error. Their entries exist only to keep requeued events
  -- in order. A key in an endpoint's line only waits for its turn.
  (select count(*) from (
    select * from {schema}.outbox_blocked_keys b
    where b.queue = n.queue and (not released or reason is not null) limit $1) b
    where not n.has_jobs and b.reason is distinct from 'waiting for its endpoint'
      or n.has_jobs and ({job_blocks_key})) as blocked_keys,
  -- The age of the oldest waiting event: ready, due, snoozed, or first in line for a blocked key. A delayed
  -- event's age is measured from its due time. If its key is blocked, the age may be measured from when the
  -- key became blocked. Running and snoozed jobs are not waiting, but the jobs behind them are.
  -- Epoch values are subtracted because subtracting an infinite timestamp is an error.
  (select (extract(epoch from clock_timestamp()) - extract(epoch from min(since)))::float8 from (
    (select created_at since from {schema}.outbox_tasks t
      where t.queue = n.queue and seq >= n.start and settled_at is null and available_at is null
        and status = 'PENDING'
      order by seq limit 1)
    union all
    (select available_at from {schema}.outbox_tasks t
      where t.queue = n.queue and settled_at is null and available_at < 'infinity' and available_at <= now()
        and status = 'PENDING'
      order by available_at, seq limit 1)
    union all
    (select held_since from {schema}.outbox_tasks t
      where t.queue = n.queue and settled_at is null and held_since is not null and not n.has_jobs
      order by held_since limit 1)
    union all
    select least(first.parked_at, greatest(b.since, first.created_at))
    from (select * from {schema}.outbox_blocked_keys b where b.queue = n.queue limit $1) b
    cross join lateral (
      select created_at, case when available_at = 'infinity' then updated_at end as parked_at from {schema}.outbox_tasks t
      where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
        and seq >= b.follow_from and settled_at is null and available_at is not null
        and (available_at = 'infinity' or last_error is not null)
        and (not n.has_jobs or status = 'PENDING' and held_since is null)
      order by seq limit 1) first) x) as oldest,
  s.last_seq,
  coalesce((select paused from {schema}.outbox_queues q where q.queue = n.queue), false) as paused
from names n
cross join (select case when is_called then last_value else 0 end last_seq from {schema}.outbox_tasks_seq_seq) s
cross join lateral (
  select count(*) filter (where status = 'PENDING') pending, count(*) filter (where status = 'PROCESSING') processing,
    count(*) counted, min(seq) oldest, max(seq) newest
  from (select status, seq from {schema}.outbox_tasks t
    where t.queue = n.queue and seq >= n.start and settled_at is null and available_at is null
    order by seq limit $1) x) r
cross join lateral (
  select count(*) filter (where status = 'PENDING') pending, count(*) filter (where status = 'PROCESSING') processing
  from (select status from {schema}.outbox_tasks t
    where t.queue = n.queue and settled_at is null and available_at is not null
    -- The ORDER BY is only there to make the planner use the index. Otherwise, the query might read settled
    -- rows too.
    order by aggregate_type, aggregate_id, seq limit $1) x) p
order by n.queue

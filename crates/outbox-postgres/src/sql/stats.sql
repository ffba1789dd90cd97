-- Rows in a queue that nobody has registered show too. $1 is where counting stops: a big backlog would be read whole, again
-- and again. Ready rows beyond it are taken to lie as densely among the seqs as those that were counted. $2 and $3 are
-- queues and the seqs below which they have no ready rows: while somebody holds an old snapshot, the entries of all rows
-- that were delivered since lie there.
with names as (
  select queue, coalesce(start, 0) as start
  from (select queue from {schema}.outbox_queues union select {schema}.outbox_strange_queues_v1()) q(queue)
  left join unnest($2::text[], $3::bigint[]) known(queue, start) using (queue))
select /*escape*/(n.queue) as queue,
  r.pending + p.pending + case when r.counted < $1 then 0
    else ((s.last_seq - r.newest)::numeric * r.counted / (r.newest - r.oldest + 1))::bigint end as pending,
  r.processing + p.processing as processing,
  (select count(*) from (
    select from {schema}.outbox_tasks t where t.queue = n.queue and failed_at is not null limit $1) f) as failed,
  -- A released block without a reason only keeps requeued events in order.
  (select count(*) from (
    select from {schema}.outbox_blocked_keys b
    where b.queue = n.queue and (not released or reason is not null) limit $1) b) as blocked_keys,
  -- The oldest that waits: ready, due, held, or the first of a key that something holds up. What was delayed ages from when
  -- it was due, or at the latest from when its key was held up.
  -- Subtracts numbers, because subtracting an infinite timestamp is an error.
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
      where t.queue = n.queue and settled_at is null and held_since is not null
      order by held_since limit 1)
    union all
    select greatest(b.since, first.created_at)
    from (select * from {schema}.outbox_blocked_keys b where b.queue = n.queue limit $1) b
    cross join lateral (
      select created_at from {schema}.outbox_tasks t
      where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
        and seq >= b.follow_from and settled_at is null and available_at is not null
        and (available_at = 'infinity' or last_error is not null)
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
    -- any order will do that makes the planner take the index: it may read the settled rows too otherwise
    order by aggregate_type, aggregate_id, seq limit $1) x) p
order by n.queue

-- Returns, per queue, the transactions that have locked the queue's row, an event that is next in line, or an expired
-- claim or its events. A row is locked by the transaction whose id is in its xmax. At most $1 rows of each kind are
-- inspected per queue, and none unless a transaction is at least 5 seconds old or of unknown age.
with holders as materialized (
  select l.transactionid as xid, a.pid, a.application_name, a.usename, a.xact_start, a.query
  from pg_catalog.pg_locks l join pg_catalog.pg_stat_activity a on a.pid = l.pid
  where l.locktype = 'transactionid' and l.granted and l.mode = 'ExclusiveLock' and a.datname = current_database()
    and coalesce(a.xact_start < clock_timestamp() - interval '5 seconds', true)),
inspected as materialized (
  select q.queue, x.xid, x.is_queue from {schema}.outbox_queues q cross join lateral (
    select q.xmax as xid, true as is_queue
    union all
    (select case when status = 'PENDING' or claim_token in (
        select token from {schema}.outbox_claims where lease_until < now()) then t.xmax end, false
      from {schema}.outbox_tasks t where t.queue = q.queue and settled_at is null and available_at is null
      order by seq limit $1)
    union all
    (select case when status = 'PENDING' then t.xmax end, false from {schema}.outbox_tasks t
      where t.queue = q.queue and settled_at is null and available_at < 'infinity' and available_at <= now()
      order by available_at, seq limit $1)
    union all
    select (select t.xmax from {schema}.outbox_tasks t
      where t.queue = b.queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
        and seq >= b.follow_from and settled_at is null and available_at is not null
      order by seq limit 1), false
    from (select * from {schema}.outbox_blocked_keys b where b.queue = q.queue and released order by no limit $1) b
    union all
    (select coalesce((select t.xmax from {schema}.outbox_tasks t where t.id = c.job_id), c.xmax), false
      from {schema}.outbox_claims c where c.queue = q.queue and lease_until < now() limit $1)) x
  where exists (select from holders))
select /*escape*/(i.queue) as queue, h.xid::text as xid, h.pid::bigint as pid, coalesce(h.application_name, '') as application,
  coalesce(/*escape*/(h.usename::text), '') as role, extract(epoch from clock_timestamp() - h.xact_start)::float8 as open_for,
  coalesce(/*escape*/(h.query), '') as query, case when not bool_or(i.is_queue) then count(*) end as events
from inspected i join holders h on h.xid = i.xid
group by i.queue, h.xid::text, h.pid, h.application_name, h.usename, h.xact_start, h.query
order by i.queue, h.pid

-- Returns the sessions that may be holding up delivery. A session is listed if its transaction has been open
-- for at least 5 seconds and it affects an outbox table in the schema $1. It may hold a lock on the table,
-- block a request for such a lock, or have written or locked rows. This query reads no outbox table, so it
-- works even when those tables are locked.
with held as (
  select l.pid, l.granted, l.mode in ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock') as strong
  from pg_catalog.pg_locks l
  where l.database = (select oid from pg_catalog.pg_database where datname = current_database())
    and l.relation in (
      select c.oid from pg_catalog.pg_class c join pg_catalog.pg_namespace n on n.oid = c.relnamespace
      where n.nspname = $1 and c.relname in ('outbox_tasks', 'outbox_queues', 'outbox_claims', 'outbox_blocked_keys'))
    and l.mode not in ('AccessShareLock', 'ShareUpdateExclusiveLock')), -- readers and vacuum do not block relays
found as (
  select pid, strong from held where granted
  union all
  select unnest(pg_catalog.pg_blocking_pids(pid)), true from held where strong and not granted)
select a.pid::bigint as pid, coalesce(a.application_name, '') as application, coalesce(/*escape*/(a.usename::text), '') as role,
  extract(epoch from clock_timestamp() - a.xact_start)::float8 as open_for, coalesce(/*escape*/(a.query), '') as query,
  bool_or(f.strong) as locks_table
from found f join pg_catalog.pg_stat_activity a on a.pid = f.pid
where a.pid <> pg_backend_pid() and a.xact_start < clock_timestamp() - interval '5 seconds'
group by a.pid, a.application_name, a.usename, a.xact_start, a.query
order by locks_table desc, open_for desc
limit 20

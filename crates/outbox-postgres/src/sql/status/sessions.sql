-- Returns the sessions that may be holding up delivery in the schema $1. This query reads no outbox table, so it
-- works even when those tables are locked.
--
-- A session is listed if it has locked an outbox table, or blocks a request for such a lock, in a transaction that is
-- at least 2 seconds old. It is also listed if it has written or locked rows in one that is at least 5 seconds old.
-- Without pg_read_all_stats, the age of another role's transaction is NULL. Then only table locks are listed.
with tables as (
  select c.oid, c.relname ~ '^outbox_(migrations|relays|action|schedule)' as is_auxiliary
  from pg_catalog.pg_class c join pg_catalog.pg_namespace n on n.oid = c.relnamespace
  where n.nspname = $1 and c.relname in (
    'outbox_tasks', 'outbox_queues', 'outbox_claims', 'outbox_blocked_keys', 'outbox_changed_keys', 'outbox_acked',
    'outbox_tries', 'outbox_snoozes', 'outbox_ages', 'outbox_migrations', 'outbox_relays', 'outbox_actions', 'outbox_action_events',
    'outbox_action_selection', 'outbox_limits', 'outbox_schedules', 'outbox_schedule_definitions', 'outbox_schedule_runs')),
held as (
  select l.pid, l.granted, t.is_auxiliary, l.mode = 'AccessExclusiveLock' as blocks_reads,
    l.mode in ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock') as strong
  from pg_catalog.pg_locks l join tables t on t.oid = l.relation
  where l.locktype = 'relation'
    and l.database = (select oid from pg_catalog.pg_database where datname = current_database())
    and l.mode not in ('AccessShareLock', 'ShareUpdateExclusiveLock')), -- readers and vacuum do not block relays
found as (
  select pid, strong, blocks_reads, is_auxiliary from held where granted and (strong or not is_auxiliary)
  union all
  select unnest(pg_catalog.pg_blocking_pids(pid)), true, blocks_reads, is_auxiliary from held where strong and not granted)
select a.pid::bigint as pid, coalesce(a.application_name, '') as application, coalesce(/*escape*/(a.usename::text), '') as role,
  extract(epoch from clock_timestamp() - a.xact_start)::float8 as open_for, coalesce(/*escape*/(a.query), '') as query,
  bool_or(f.strong) as locks_table, bool_or(f.blocks_reads) as blocks_reads,
  coalesce(bool_and(f.is_auxiliary) filter (where f.strong), false) as spares_delivery,
  waiter.pid::bigint as waiter_pid, coalesce(/*escape*/(waiter.query), '') as waiter_query
from found f join pg_catalog.pg_stat_activity a on a.pid = f.pid
-- Other statements queue up behind a request for a table lock, so cancelling that request can be enough.
left join lateral (
  select w.pid, case when w.query_start is not null then w.query end as query
  from held h join pg_catalog.pg_stat_activity w on w.pid = h.pid
  where h.strong and not h.granted and a.pid = any(pg_catalog.pg_blocking_pids(h.pid))
    and not exists (select from held own where own.pid = a.pid and own.strong and own.granted)
  order by w.query_start limit 1) waiter on true
where a.pid <> pg_backend_pid() and case
  when f.strong then coalesce(a.xact_start < clock_timestamp() - interval '2 seconds', true)
    -- A session that is itself waiting for a table lock is not the cause.
    and not exists (select from held h where h.pid = a.pid and h.strong and not h.granted)
  else a.xact_start < clock_timestamp() - interval '5 seconds' end
group by a.pid, a.application_name, a.usename, a.xact_start, a.query, waiter.pid, waiter.query
order by locks_table desc, open_for desc
limit 20

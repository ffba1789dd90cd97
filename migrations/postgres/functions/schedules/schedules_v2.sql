-- Returns all schedules, for the processes that fire them and for status reports. last_status and last_failed_at are those of the
-- latest run's event. last_completed is the tick of the latest run that is recorded as completed. The function runs as the owner,
-- because the documented grants do not cover the schedules' tables.
create or replace function {schema}.outbox_schedules_v2()
  returns table (name text, revision bigint, created_at timestamptz, last_tick timestamptz, checked_until timestamptz,
    paused_at timestamptz, state text, last_status text, last_failed_at timestamptz, last_completed timestamptz)
  language sql stable security definer
  set search_path = pg_catalog, pg_temp set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
  select {schema}.outbox_require_privilege('SELECT');
  select s.name, s.revision, s.created_at, s.last_tick, s.checked_until, s.paused_at, s.state, event.status::text, event.failed_at,
    (select max(run.scheduled_at) from {schema}.outbox_schedule_runs run
      where run.name = s.name and run.status = 'PUBLISHED' and run.scheduled_at <= now())
  from {schema}.outbox_schedules s
    left join lateral (select t.status, t.failed_at from {schema}.outbox_tasks t where t.id = s.last_id limit 1) event on true;
$outbox$;

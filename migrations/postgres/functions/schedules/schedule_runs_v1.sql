-- Returns the latest p_limit runs of the schedule p_name, newest first. A run has the state of its event, or the recorded result
-- if the event was deleted. The status is NULL if there is neither.
create or replace function {schema}.outbox_schedule_runs_v1(p_name text, p_limit bigint)
  returns table (id uuid, scheduled_at timestamptz, is_manual boolean, status text, settled_at timestamptz, failed_at timestamptz,
    retry_count int, last_error text)
  language sql stable security definer
  set search_path = pg_catalog, pg_temp set enable_seqscan = off set jit = off
as $outbox$
  select {schema}.outbox_require_privilege('SELECT');
  select run.id, run.scheduled_at, run.is_manual,
    coalesce(event.status::text, case when run.settled_at is not null then run.status end),
    case when event.id is null then run.settled_at else event.settled_at end,
    case when event.id is null then run.failed_at else event.failed_at end,
    coalesce(event.retry_count, run.retry_count), event.last_error
  from {schema}.outbox_schedule_runs run
    left join lateral (select * from {schema}.outbox_tasks t where t.id = run.id limit 1) event on true
  where run.name = p_name order by run.scheduled_at desc, run.enqueued_at desc limit p_limit;
$outbox$;

-- Creates the schedule p_name in outbox_schedules, starting at the current time, unless it exists already. A relay or worker
-- calls this before it fires the schedule.
create or replace function {schema}.outbox_register_schedule_v1(p_name text) returns void
  language sql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('UPDATE');
  insert into {schema}.outbox_schedules (name) values (p_name) on conflict do nothing;
$outbox$;

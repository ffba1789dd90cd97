-- Compatibility only: current relays do not call this function.
--
-- Returns the progress of all schedules to processes of release 722e7b8.
create or replace function {schema}.outbox_schedules_v1() returns setof {schema}.outbox_schedules
  language sql stable security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('SELECT');
  select * from {schema}.outbox_schedules;
$outbox$;

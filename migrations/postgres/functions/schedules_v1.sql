-- Returns the progress of all schedules, for the processes that fire them and for status reports. It runs as the owner, because
-- the documented roles have no privileges on the table.
create or replace function {schema}.outbox_schedules_v1() returns setof {schema}.outbox_schedules
  language sql stable security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('SELECT');
  select * from {schema}.outbox_schedules;
$outbox$;

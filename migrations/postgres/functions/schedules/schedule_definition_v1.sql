-- Returns the stored definition of the schedule p_name. It contains a payload, so it is only for roles that can fire the schedule.
create or replace function {schema}.outbox_schedule_definition_v1(p_name text) returns text
  language sql stable security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('UPDATE'), {schema}.outbox_require_privilege('INSERT');
  select definition from {schema}.outbox_schedule_definitions where name = p_name;
$outbox$;

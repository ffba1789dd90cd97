-- Returns the names of the source's tenants, for operator commands and the web console.
create or replace function {schema}.outbox_tenants_v1()
  returns setof text language sql stable security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('SELECT');
  select name from {schema}.outbox_sources where name <> '' order by name collate "C";
$outbox$;

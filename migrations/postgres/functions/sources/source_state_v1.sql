-- Returns the row of the source p_name in outbox_sources, if it has one.
create or replace function {schema}.outbox_source_state_v1(p_name text)
  returns table (token bigint, seen bigint, batch text) language sql stable security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('UPDATE');
  select token, seen, batch from {schema}.outbox_sources where name = p_name;
$outbox$;

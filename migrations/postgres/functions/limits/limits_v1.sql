-- Returns the limits that are in force, for status reports and for relays that return unused tokens. It runs as the owner,
-- because the documented roles have no privileges on the table.
create or replace function {schema}.outbox_limits_v1() returns setof {schema}.outbox_limits
  language sql stable security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('SELECT');
  select l.* from {schema}.outbox_limits l join {schema}.outbox_queues q using (queue) where q.limited;
$outbox$;

-- Refusals that were charged to an event since a time: not those of one that had its number before the table was emptied.
create or replace function {schema}.outbox_tries_v1(p_seq bigint, p_since timestamptz) returns table (at timestamptz, error text)
  language sql stable security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('SELECT');
  select t.at, coalesce(t.error, '') from {schema}.outbox_tries t where t.seq = p_seq and t.at >= p_since order by t.at;
$outbox$;

-- Returns the failed attempts of the event p_seq, like outbox_tries_v1, and the worker of each.
create or replace function {schema}.outbox_attempts_v1(p_seq bigint, p_since timestamptz)
  returns table (at timestamptz, error text, worker text)
  language sql stable security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('SELECT');
  select t.at, coalesce(t.error, ''), t.worker from {schema}.outbox_tries t where t.seq = p_seq and t.at >= p_since order by t.at;
$outbox$;

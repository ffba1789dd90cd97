-- Returns the failed delivery attempts of the event p_seq, oldest first. Attempts before p_since are left out, because they may
-- belong to an event that had the same seq before the table was truncated.
--
-- The Django backend calls this function, and so does that of version 0.1.4 during a rolling upgrade.
create or replace function {schema}.outbox_tries_v1(p_seq bigint, p_since timestamptz) returns table (at timestamptz, error text)
  language sql stable security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('SELECT');
  select t.at, coalesce(t.error, '') from {schema}.outbox_tries t where t.seq = p_seq and t.at >= p_since order by t.at;
$outbox$;

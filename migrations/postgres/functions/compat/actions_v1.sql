-- Compatibility only: current relays do not call this function.
--
-- Returns the latest p_limit entries of the audit log, newest first. Release 43ef3df calls it. Later releases use
-- outbox_actions_v2.
create or replace function {schema}.outbox_actions_v1(p_limit bigint)
  returns table (no bigint, at timestamptz, who text, what text, filter text, events bigint, undone_at timestamptz)
  language sql stable security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('SELECT');
  select a.no, a.at, a.who, a.what, a.filter, a.events, a.undone_at from {schema}.outbox_actions a
  order by a.no desc limit p_limit;
$outbox$;

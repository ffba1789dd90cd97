-- Returns the audit log entries with a number up to p_newest, newest first. If p_command is set, returns only the actions that
-- this command can resume. A running action whose lease has expired is reported as interrupted. Operator commands and the web
-- console call this function.
create or replace function {schema}.outbox_actions_v2(p_newest bigint, p_command text, p_limit bigint)
  returns table (no bigint, at timestamptz, who text, what text, filter text, events bigint, undone_at timestamptz,
    state text, error text, total bigint, skipped bigint, can_resume boolean, interval_us bigint)
  language sql stable security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('SELECT');
  select a.no, a.at, a.who, a.what, a.filter, a.events, a.undone_at,
    case when a.state = 'running' and a.lease_until < now() then 'interrupted' else a.state end,
    a.error, a.total, coalesce(a.processed - a.events, 0), a.command is not null and a.selected = a.total, a.interval_us
  from {schema}.outbox_actions a
  where a.no <= p_newest and (p_command is null or a.command = p_command and a.selected = a.total)
  order by a.no desc limit p_limit;
$outbox$;

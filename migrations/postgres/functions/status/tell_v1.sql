-- Stores the heartbeat of a relay or worker in outbox_relays. Each process calls this periodically. p_started is its start time,
-- p_stops is true if it is shutting down, and p_report is its status as JSON.
create or replace function {schema}.outbox_tell_v1(
    p_relay text, p_version text, p_host text, p_started timestamptz, p_stops boolean, p_report text)
  returns void language sql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('UPDATE');
  insert into {schema}.outbox_relays as r (relay, version, host, started_at, stopped_at, report)
  values (p_relay, p_version, p_host, p_started, case when p_stops then clock_timestamp() end, p_report)
  on conflict (relay) do update set version = excluded.version, host = excluded.host, started_at = excluded.started_at,
    seen_at = clock_timestamp(), stopped_at = excluded.stopped_at, report = excluded.report;
$outbox$;

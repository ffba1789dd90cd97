-- Returns the relays and workers that have written a heartbeat in the last day, for operator commands and the web console.
-- `silent` is the number of seconds since the last heartbeat, and `report` is the heartbeat's JSON.
--
-- A relay that writes no heartbeats is listed from its open claims instead, without a version. So is a relay whose
-- heartbeats have stopped while it still claims, which shows as a claim more than 30 seconds after its last heartbeat.
create or replace function {schema}.outbox_relays_v1()
  returns table (relay text, version text, host text, started_at timestamptz, silent float8, stopped boolean, report text)
  language sql stable security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('SELECT');
  select r.relay, r.version, r.host, r.started_at, extract(epoch from clock_timestamp() - r.seen_at)::float8,
    r.stopped_at is not null, r.report
  from {schema}.outbox_relays r
  where r.seen_at > now() - interval '1 day' and not exists (
    select from {schema}.outbox_claims c where c.relay = r.relay and c.claimed_at > r.seen_at + interval '30 seconds')
  union all
  select c.relay, null, '', min(c.claimed_at), extract(epoch from clock_timestamp() - max(c.claimed_at))::float8, false, '{}'
  from {schema}.outbox_claims c
  where not exists (select from {schema}.outbox_relays r where r.relay = c.relay and r.seen_at > c.claimed_at - interval '30 seconds')
  group by c.relay
  order by 1;
$outbox$;

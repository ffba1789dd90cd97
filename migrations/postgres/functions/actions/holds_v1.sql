-- Returns the holds that are in force, each with whether a process works on its action. Relays and operator commands call this.
create or replace function {schema}.outbox_holds_v1()
  returns table (queue text, action bigint, is_running boolean) language sql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('SELECT');
  select held.queue, a.no, a.state = 'running' and a.lease_until > clock_timestamp()
  from {schema}.outbox_actions a, unnest(a.held_queues) held(queue)
  where a.command is not null
    and {schema}.outbox_hold_end_v1(a.what, a.state, a.events, a.total - a.processed, a.lease_until) > clock_timestamp();
$outbox$;

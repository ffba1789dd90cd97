-- Returns the deliveries that these events had before they were replayed, each with the number of the action that replayed it.
-- Operator commands show them in an event's history, and outbox_change_events_v1 restores the latest one when it cancels a
-- replay.
create or replace function {schema}.outbox_replayed_events_v1(p_ids uuid[])
  returns table (id uuid, action bigint, delivered_at timestamptz, receipt text) language sql stable security definer
  set search_path = pg_catalog, pg_temp set enable_seqscan = off set jit = off
as $outbox$
  select {schema}.outbox_require_privilege('SELECT');
  select e.id, e.action, e.delivered_at, e.receipt from {schema}.outbox_action_events e
  where e.id = any(p_ids) and e.delivered_at is not null
    and {schema}.outbox_recorded_id_v1(e.id, e.action, e.max_seq, e.max_created_at) = e.id;
$outbox$;

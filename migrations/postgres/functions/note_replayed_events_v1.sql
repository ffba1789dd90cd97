-- Records the deliveries that a replay is about to erase from the events' rows. The events are already noted under the action.
create or replace function {schema}.outbox_note_replayed_events_v1(
    p_action bigint, p_ids uuid[], p_delivered_at timestamptz[], p_receipts text[])
  returns void language sql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('UPDATE');
  insert into {schema}.outbox_action_events (action, id, queue, delivered_at, receipt)
  select p_action, id, '', at, receipt from unnest(p_ids, p_delivered_at, p_receipts) x(id, at, receipt)
  on conflict (action, id) do update set delivered_at = excluded.delivered_at, receipt = excluded.receipt;
$outbox$;

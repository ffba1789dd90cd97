-- Internal. Records the deliveries that a replay is about to erase from the events' rows. outbox_change_events_v1 calls this after
-- it has recorded the events under the action with outbox_note_action_v1, so the insert updates existing rows.
create or replace function {schema}.outbox_note_replayed_events_v1(
    p_action bigint, p_ids uuid[], p_delivered_at timestamptz[], p_receipts text[])
  returns void language sql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('UPDATE');
  insert into {schema}.outbox_action_events (action, id, queue, delivered_at, receipt)
  select p_action, id, '', delivery_time, receipt
  from unnest(p_ids, p_delivered_at, p_receipts) delivery(id, delivery_time, receipt)
  on conflict (action, id) do update set delivered_at = excluded.delivered_at, receipt = excluded.receipt;
$outbox$;

-- Internal. Records that the operator action p_action changes the events p_ids, and adds them to its count in the audit log.
-- p_queues has the queue that each event was in before the change. outbox_change_events_v1 calls this function. Each event's seq
-- and created_at are stored too, so that outbox_recorded_id_v1 can recognise a reused id.
create or replace function {schema}.outbox_note_action_v1(p_action bigint, p_ids uuid[], p_queues text[]) returns void
  language sql security definer
  set search_path = pg_catalog, pg_temp set enable_seqscan = off set jit = off
as $outbox$
  select {schema}.outbox_require_privilege('UPDATE');
  insert into {schema}.outbox_action_events (action, id, queue, max_seq, max_created_at)
  select p_action, id, queue, coalesce(seq, 0), created_at
  from unnest(p_ids, p_queues) changed_event(id, queue)
    left join lateral (select seq, created_at from {schema}.outbox_tasks t where t.id = changed_event.id limit 1) event on true
  on conflict do nothing;
  update {schema}.outbox_actions set events = events + cardinality(p_ids) where no = p_action;
  -- A move's hold changes with its first and its last batch.
  select {schema}.outbox_update_holds_v1(held_queues) from {schema}.outbox_actions where no = p_action and what = 'move';
$outbox$;

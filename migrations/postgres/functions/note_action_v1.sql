-- Notes the events of an action, with the queue that each was in.
create or replace function {schema}.outbox_note_action_v1(p_action bigint, p_ids uuid[], p_queues text[]) returns void
  language sql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('UPDATE');
  insert into {schema}.outbox_action_events (action, id, queue) select p_action, * from unnest(p_ids, p_queues)
  on conflict do nothing;
  update {schema}.outbox_actions set events = events + cardinality(p_ids) where no = p_action;
$outbox$;

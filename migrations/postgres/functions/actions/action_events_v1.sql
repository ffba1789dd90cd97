-- Returns the events that the operator action p_action has changed, or the actions that have changed the event p_id. Pass NULL
-- for the other parameter. `queue` is the queue that the event was in before the action. Operator commands and the web console
-- call this to show and undo actions.
create or replace function {schema}.outbox_action_events_v1(p_action bigint, p_id uuid)
  returns table (action bigint, id uuid, queue text) language sql stable security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('SELECT');
  select e.action, {schema}.outbox_recorded_id_v1(e.id, e.action, e.max_seq, e.max_created_at), e.queue
  from {schema}.outbox_action_events e where e.action = p_action
  union all
  select e.action, e.id, e.queue from {schema}.outbox_action_events e
  where e.id = p_id and {schema}.outbox_recorded_id_v1(e.id, e.action, e.max_seq, e.max_created_at) = e.id;
$outbox$;

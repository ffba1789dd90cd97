-- Appends events to the selection of a bulk action, and renews the action's lease. The process that runs the action calls this
-- before it changes any event, and a resumed move can add more. Returns false, without a change, if that process no longer owns the action.
--
-- p_runner is the process's fencing token. p_change and p_target are the p_what and p_to that outbox_change_events_v1 will later
-- get for these events. If the action is a cancel, claims from the queues of these events are suspended from now on.
create or replace function {schema}.outbox_add_action_events_v1(
    p_action bigint, p_runner bigint, p_lease_ms bigint, p_ids uuid[], p_change text, p_target text)
  returns boolean language plpgsql security definer
  set search_path = pg_catalog, pg_temp set plan_cache_mode = force_generic_plan set enable_seqscan = off set jit = off
as $outbox$
declare v_first_ordinal bigint;
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  update {schema}.outbox_actions set selected = selected + cardinality(p_ids), total = greatest(total, selected + cardinality(p_ids)),
    held_queues = case when what = 'cancel' then array(
      select unnest(held_queues) union select queue from {schema}.outbox_tasks where id = any(p_ids)) else held_queues end
  where no = p_action and runner = p_runner and command is not null
  returning selected - cardinality(p_ids) into v_first_ordinal;
  if not found then return false; end if;
  -- An id whose event is already gone gets the max_seq 0, which no later event matches.
  insert into {schema}.outbox_action_selection (action, ordinal, id, change, target, max_seq, max_created_at)
  select p_action, v_first_ordinal + event_number - 1, id, p_change, p_target, coalesce(seq, 0), created_at
  from unnest(p_ids) with ordinality selected_event(id, event_number)
    left join lateral (select seq, created_at from {schema}.outbox_tasks t where t.id = selected_event.id limit 1) event on true;
  return {schema}.outbox_set_action_state_v1(p_action, p_runner, p_runner, 'running', null, p_lease_ms);
end $outbox$;

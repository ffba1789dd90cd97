-- Makes the move p_action hold the queues p_queues, and renews its lease. Returns false if the process with the fencing token
-- p_runner no longer owns the action.
create or replace function {schema}.outbox_hold_queues_v1(p_action bigint, p_runner bigint, p_lease_ms bigint, p_queues text[])
  returns boolean language sql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('UPDATE');
  update {schema}.outbox_actions set held_queues = array(select unnest(held_queues) union select unnest(p_queues))
  where no = p_action and runner = p_runner and command is not null;
  select {schema}.outbox_set_action_state_v1(p_action, p_runner, p_runner, 'running', null, p_lease_ms);
$outbox$;

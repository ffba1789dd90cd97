-- Changes the state of an unfinished bulk action. Operator commands and the web console call this to renew, resume, stop or
-- finish an action. Returns false if the action can no longer be resumed, or if p_expected_runner is set and another process has
-- taken over. A runner is the fencing token of the process that works on the action.
--
-- With the state 'running', p_runner gets or renews the lease. A NULL p_runner ends the action permanently and deletes its
-- selection.
--
-- A cancel or a move holds its queues, so the function also updates their held_until. A move cannot renew a hold that has expired,
-- because relays may have claimed events meanwhile.
create or replace function {schema}.outbox_set_action_state_v1(
    p_action bigint, p_expected_runner bigint, p_runner bigint, p_state text, p_error text, p_lease_ms bigint)
  returns boolean language plpgsql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
declare v_queues text[];
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  update {schema}.outbox_actions set state = p_state, error = p_error, runner = p_runner,
    lease_until = clock_timestamp() + case when p_state = 'running' then p_lease_ms else 0 end * interval '1 ms',
    command = case when p_runner is not null then command end
  where no = p_action and command is not null and (p_expected_runner is null or runner = p_expected_runner)
    and (p_expected_runner is null or p_state <> 'running' or what <> 'move' or held_queues is null or events > 0
      or lease_until > clock_timestamp())
  returning held_queues into v_queues;
  if not found then return false; end if;
  if p_runner is null then delete from {schema}.outbox_action_selection where action = p_action; end if;
  perform {schema}.outbox_update_holds_v1(v_queues);
  return true;
end $outbox$;

-- Changes the state of an unfinished bulk action. Operator commands and the web console call this to renew, resume, stop or
-- finish an action. Returns false if the action can no longer be resumed, or if p_expected_runner is set and another process has
-- taken over. A runner is the fencing token of the process that works on the action.
--
-- With the state 'running', p_runner gets or renews the lease. A NULL p_runner ends the action permanently and deletes its
-- selection.
--
-- A running cancel suspends claims from its queues until the end of its lease, so the function also updates their held_until.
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
  returning held_queues into v_queues;
  if not found then return false; end if;
  if p_runner is null then delete from {schema}.outbox_action_selection where action = p_action; end if;
  if v_queues is not null then
    -- A queue that no relay has served yet may have no row.
    insert into {schema}.outbox_queues (queue) select * from unnest(v_queues) on conflict do nothing;
    perform from {schema}.outbox_queues where queue = any(v_queues) order by queue for update;
    update {schema}.outbox_queues q set held_until = (
      select max(lease_until) from {schema}.outbox_actions
      where command is not null and state = 'running' and q.queue = any(held_queues))
    where queue = any(v_queues);
  end if;
  return true;
end $outbox$;

-- Adds a bulk action to the audit log, and returns its number. The process that will run the action calls this first, and gets a
-- lease of p_lease_ms under its fencing token p_runner. p_skipped of the action's p_total events are skipped from the start. The
-- caller stores the others with outbox_add_action_events_v1.
--
-- p_who, p_what and p_filter are as in outbox_begin_action_v1. p_command identifies the command that can resume the action.
-- p_interval_us is the time per event if the action's rate is limited.
create or replace function {schema}.outbox_open_action_v1(
    p_who text, p_what text, p_filter text, p_command text, p_total bigint, p_skipped bigint, p_interval_us bigint,
    p_runner bigint, p_lease_ms bigint)
  returns bigint language sql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('UPDATE');
  insert into {schema}.outbox_actions (who, what, filter, command, total, selected, processed, interval_us, state, runner, lease_until)
  values (p_who, p_what, p_filter, p_command, p_total, p_skipped, p_skipped, p_interval_us, 'running', p_runner,
    clock_timestamp() + p_lease_ms * interval '1 ms')
  returning no;
$outbox$;

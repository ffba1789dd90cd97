-- Corrects the counts that outbox_open_action_v1 has stored, before any event is added. Returns false if the process with the
-- fencing token p_runner no longer owns the action.
create or replace function {schema}.outbox_set_action_total_v1(p_action bigint, p_runner bigint, p_total bigint, p_skipped bigint)
  returns boolean language plpgsql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  update {schema}.outbox_actions set total = p_total, selected = p_skipped, processed = p_skipped
  where no = p_action and runner = p_runner and command is not null;
  return found;
end $outbox$;

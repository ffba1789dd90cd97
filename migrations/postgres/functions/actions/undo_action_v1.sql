-- Marks an action in the audit log as undone, and returns its number. Returns NULL if the action was already undone. The process
-- that undoes an action calls this, and reverts the events separately.
create or replace function {schema}.outbox_undo_action_v1(p_action bigint) returns bigint language sql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('UPDATE');
  update {schema}.outbox_actions set undone_at = now() where no = p_action and undone_at is null returning no;
$outbox$;

-- Deletes the attempt history of a deleted event. The trigger outbox_on_delete calls this for rows of outbox_tasks that have a
-- last_error. It runs with the owner's privileges, because relays need none for outbox_tries.
create or replace function {schema}.outbox_on_delete() returns trigger language plpgsql security definer
  set search_path = pg_catalog, pg_temp set enable_seqscan = off
as $outbox$
begin
  if tg_table_schema <> {schema_literal} or tg_table_name <> 'outbox_tasks' then
    perform {schema}.outbox_require_own_table(tg_relid);
  end if;
  delete from {schema}.outbox_tries where seq = old.seq;
  return null;
end $outbox$;

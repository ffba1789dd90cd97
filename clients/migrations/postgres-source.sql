-- Creates the tables of an outbox source, unless they are current. It is one statement, so every driver can run it.
do $outbox_script$
declare
  v_search_path text := current_setting('search_path');
  v_tasks oid; v_may_add_trigger boolean;
begin
  perform pg_advisory_xact_lock(hashtext('outbox source ' || {schema_literal}));
  select tasks.oid, pg_has_role(tasks.relowner, 'usage') into v_tasks, v_may_add_trigger
  from pg_catalog.pg_class tasks join pg_catalog.pg_class reader using (relnamespace) join pg_catalog.pg_namespace n on n.oid = relnamespace
  where nspname = {schema_literal} and tasks.relname = 'outbox_tasks' and reader.relname = 'outbox_reader';
  -- Only the tables' owner may run the script, even if it changes nothing.
  if found and (not v_may_add_trigger or exists (select from pg_catalog.pg_trigger where tgrelid = v_tasks and tgname = 'outbox_commit_order')) then
    if not exists (select from {schema}.outbox_reader) then
      insert into {schema}.outbox_reader (one) values (1);
    end if;
    return;
  end if;
  -- CREATE SCHEMA IF NOT EXISTS would require the CREATE privilege even if the schema exists.
  if not exists (select from pg_catalog.pg_namespace where nspname = {schema_literal}) then
    create schema {schema};
  end if;
  perform set_config('search_path', quote_ident({schema_literal}) || ', pg_temp', true);
  execute $outbox_sql${include migrations/postgres-source/0002_source.sql}$outbox_sql$;
  perform set_config('search_path', v_search_path, true);
end $outbox_script$;

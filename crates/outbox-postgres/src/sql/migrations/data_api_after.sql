-- Revokes what default privileges have granted to the roles of a data API on the objects that the migrations have created.
-- The functions that enqueue need their caller's INSERT privilege, so they can stay public, together with the one that they call.
do $outbox$
declare
  v_schema oid := (select oid from pg_catalog.pg_namespace where nspname = {schema_literal});
  v_statement text;
begin
  for v_statement in
    select distinct format('revoke all on %s from %s', object, grantee::regrole)
    from (
      select oid, relname as name, relowner as owner, relacl as privileges, format('table %s', oid::regclass) as object
      from pg_catalog.pg_class where relnamespace = v_schema
      union all
      select oid, proname, proowner, proacl, format('function %s', oid::regprocedure)
      from pg_catalog.pg_proc
      where pronamespace = v_schema and not starts_with(proname, 'outbox_enqueue')
        and proname not in ('outbox_id_for_key', 'outbox_cancel_job', 'outbox_reschedule_job')) objects,
      pg_catalog.aclexplode(privileges)
    where starts_with(name, 'outbox_') and oid <> all(current_setting('outbox.existing_objects')::oid[])
      and grantee = any(current_setting('outbox.api_roles')::oid[]) and grantee <> owner
  loop
    execute v_statement;
  end loop;
end $outbox$;

-- Records the forms of the web console that have been sent, so that a repeated form acts only once.

create table if not exists {schema}.outbox_forms (
  id uuid primary key,
  -- The page that shows the result. NULL while the form is being carried out.
  result text
);
comment on table {schema}.outbox_forms is 'Internal. The forms of the web console that have been sent.';

-- The table gets the owner of outbox_tasks. Roles that can read that whole table, such as one for backups, can read it too.
-- The functions may have another owner, which must be able to write to it, and to remove a tenant from outbox_sources.
do $outbox$
declare v_tasks pg_catalog.pg_class; v_grantee oid;
begin
  select * into v_tasks from pg_catalog.pg_class where oid = (quote_ident({schema_literal}) || '.outbox_tasks')::regclass;
  execute format('alter table %I.outbox_forms owner to %s', {schema_literal}, v_tasks.relowner::regrole);
  for v_grantee in select grantee from pg_catalog.aclexplode(v_tasks.relacl) where privilege_type = 'SELECT' loop
    execute format('grant select on %I.outbox_forms to %s', {schema_literal},
      case when v_grantee = 0 then 'public' else v_grantee::regrole::text end);
  end loop;
  for v_grantee in select proowner from pg_catalog.pg_proc
    where pronamespace = v_tasks.relnamespace and proname = 'outbox_claim_v1'
      and not pg_has_role(proowner, v_tasks.relowner, 'USAGE')
  loop
    execute format('grant select, insert, update, delete on %I.outbox_forms to %s', {schema_literal}, v_grantee::regrole);
    execute format('grant delete on %I.outbox_sources to %s', {schema_literal}, v_grantee::regrole);
  end loop;
end $outbox$;

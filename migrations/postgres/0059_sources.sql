-- Records what has been copied from each source, which is an outbox table in another database.

create table if not exists {schema}.outbox_sources (
  -- Empty for a single source.
  name text primary key,
  -- A random number that changes with each batch.
  token bigint not null,
  -- The source's token when the latest batch was read.
  seen bigint not null,
  -- The rows of the latest batch and the ids of their events, as JSON.
  batch text not null
);
-- Each batch replaces the previous one within moments, so compressing it would waste time.
alter table {schema}.outbox_sources alter batch set storage external;
comment on table {schema}.outbox_sources is 'Internal. The latest batch from each source. Back it up together with outbox_tasks.';

-- The table gets the owner of outbox_tasks. Roles that can read that whole table, such as one for backups, can read it too.
-- The functions may have another owner, which must be able to write to it and to advance seq.
do $outbox$
declare v_tasks pg_catalog.pg_class; v_grantee oid;
begin
  select * into v_tasks from pg_catalog.pg_class where oid = (quote_ident({schema_literal}) || '.outbox_tasks')::regclass;
  execute format('alter table %I.outbox_sources owner to %s', {schema_literal}, v_tasks.relowner::regrole);
  for v_grantee in select grantee from pg_catalog.aclexplode(v_tasks.relacl) where privilege_type = 'SELECT' loop
    execute format('grant select on %I.outbox_sources to %s', {schema_literal},
      case when v_grantee = 0 then 'public' else v_grantee::regrole::text end);
  end loop;
  for v_grantee in select proowner from pg_catalog.pg_proc
    where pronamespace = v_tasks.relnamespace and proname = 'outbox_claim_v1'
      and not pg_has_role(proowner, v_tasks.relowner, 'USAGE')
  loop
    execute format('grant select, insert, update on %I.outbox_sources to %s', {schema_literal}, v_grantee::regrole);
    execute format('grant select, update on sequence %I.outbox_tasks_seq_seq to %s', {schema_literal}, v_grantee::regrole);
  end loop;
end $outbox$;

-- Gives the ids of idempotency keys an offset, so that two databases do not send the same id.

-- A new row replaces the others. After a restore with disabled triggers there can be several, of which the oldest counts.
create table if not exists {schema}.outbox_identity (
  id_offset bigint primary key check (id_offset between 0 and 281474976710655),
  created_at timestamptz not null default clock_timestamp()
);
comment on table {schema}.outbox_identity is
  'Internal. What this database adds to the id of an idempotency key. Back it up together with outbox_tasks.';

create or replace function {schema}.outbox_replace_offset() returns trigger language plpgsql as 'begin return new; end';
revoke all on function {schema}.outbox_replace_offset() from public;
drop trigger if exists outbox_replace_offset on {schema}.outbox_identity;
create trigger outbox_replace_offset before insert on {schema}.outbox_identity
  for each row execute function {schema}.outbox_replace_offset();
alter table {schema}.outbox_identity enable always trigger outbox_replace_offset;

-- The table gets the owner of outbox_tasks. Roles that can read that whole table, such as one for backups, can read it too.
-- The functions may have another owner, which must be able to read it and to add its row.
do $outbox$
declare v_tasks pg_catalog.pg_class; v_grantee oid;
begin
  select * into v_tasks from pg_catalog.pg_class where oid = (quote_ident({schema_literal}) || '.outbox_tasks')::regclass;
  execute format('alter table %I.outbox_identity owner to %s', {schema_literal}, v_tasks.relowner::regrole);
  for v_grantee in select grantee from pg_catalog.aclexplode(v_tasks.relacl) where privilege_type = 'SELECT' loop
    execute format('grant select on %I.outbox_identity to %s', {schema_literal},
      case when v_grantee = 0 then 'public' else v_grantee::regrole::text end);
  end loop;
  for v_grantee in select proowner from pg_catalog.pg_proc
    where pronamespace = v_tasks.relnamespace and proname = 'outbox_claim_v1'
      and not pg_has_role(proowner, v_tasks.relowner, 'USAGE')
  loop
    execute format('grant select, insert, delete on %I.outbox_identity to %s', {schema_literal}, v_grantee::regrole);
  end loop;
end $outbox$;

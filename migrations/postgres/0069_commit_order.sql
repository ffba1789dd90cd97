-- Makes the events of a key follow the order of their commits. The functions are installed in the same transaction.

create sequence if not exists {schema}.outbox_overtakes cache 1;
comment on sequence {schema}.outbox_overtakes is
  'Internal. Counts the times that an event got a new seq while another transaction was writing a similar key.';

-- The sequence gets the owner of outbox_tasks. Roles that can read that whole table, such as one for backups, can read it too.
-- The functions may have another owner, which must be able to use both sequences.
do $outbox$
declare v_tasks pg_catalog.pg_class; v_grantee oid;
begin
  select * into v_tasks from pg_catalog.pg_class where oid = (quote_ident({schema_literal}) || '.outbox_tasks')::regclass;
  execute format('alter sequence %I.outbox_overtakes owner to %s', {schema_literal}, v_tasks.relowner::regrole);
  for v_grantee in select grantee from pg_catalog.aclexplode(v_tasks.relacl) where privilege_type = 'SELECT' loop
    execute format('grant select on sequence %I.outbox_overtakes to %s', {schema_literal},
      case when v_grantee = 0 then 'public' else v_grantee::regrole::text end);
  end loop;
  for v_grantee in select proowner from pg_catalog.pg_proc
    where pronamespace = v_tasks.relnamespace and proname = 'outbox_claim_v1'
      and not pg_has_role(proowner, v_tasks.relowner, 'USAGE')
  loop
    execute format('grant usage on sequence %1$I.outbox_overtakes, %1$I.outbox_tasks_seq_seq to %2$s', {schema_literal},
      v_grantee::regrole);
  end loop;
end $outbox$;

-- This makes the sequence follow the table to a new owner. It never fills the column.
alter sequence {schema}.outbox_overtakes owned by {schema}.outbox_tasks.claim_token;

-- Every event needs the function, so a WHEN condition would only add the time to parse it.
drop trigger if exists outbox_on_insert on {schema}.outbox_tasks;
create trigger outbox_on_insert before insert on {schema}.outbox_tasks for each row execute function {schema}.outbox_on_insert();
alter table {schema}.outbox_tasks enable always trigger outbox_on_insert;

-- This trigger is not ENABLE ALWAYS, because a logical subscriber must keep the publisher's numbers.
create or replace function {schema}.outbox_at_commit() returns trigger language plpgsql as 'begin return null; end';
revoke all on function {schema}.outbox_at_commit() from public;
drop trigger if exists outbox_at_commit on {schema}.outbox_tasks;
create constraint trigger outbox_at_commit after insert on {schema}.outbox_tasks deferrable initially deferred
  for each row when (new.aggregate_type <> 'outbox-job') execute function {schema}.outbox_at_commit();

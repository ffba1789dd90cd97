-- Stores how long rows have been failing or snoozing. The sweep adds the rows that are already waiting.

create table if not exists {schema}.outbox_ages (
  seq bigint,
  id uuid,
  -- 'failed' for failed attempts and lost leases, or 'snoozed' for the snoozes and interruptions of a job.
  kind text,
  queue text not null,
  first_at timestamptz not null default now(),
  last_at timestamptz not null default now(),
  -- False while the row waits for another reason, such as a snooze after a failure.
  is_current boolean not null default true,
  primary key (seq, id, kind)
) with (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_cost_delay = 0);
create index if not exists outbox_ages_failed on {schema}.outbox_ages (queue, first_at)
  where kind = 'failed' and is_current;
create index if not exists outbox_ages_snoozed on {schema}.outbox_ages (queue, (last_at - first_at))
  where kind = 'snoozed' and is_current;
comment on table {schema}.outbox_ages is 'Internal. The first and the latest failure and snooze of unsettled rows.';

do $outbox$
declare v_tasks pg_catalog.pg_class; v_grantee oid;
begin
  -- The function is installed later, with the others.
  if to_regprocedure(quote_ident({schema_literal}) || '.outbox_store_age()') is null then
    create function {schema}.outbox_store_age() returns trigger language plpgsql as 'begin return null; end';
  end if;

  -- The table gets the owner of outbox_tasks. Roles that can read that whole table, such as one for backups, can
  -- read it too. The functions may have another owner, which must be able to write to it.
  select * into v_tasks from pg_catalog.pg_class where oid = (quote_ident({schema_literal}) || '.outbox_tasks')::regclass;
  execute format('alter table %I.outbox_ages owner to %s', {schema_literal}, v_tasks.relowner::regrole);
  for v_grantee in select grantee from pg_catalog.aclexplode(v_tasks.relacl) where privilege_type = 'SELECT' loop
    execute format('grant select on %I.outbox_ages to %s', {schema_literal},
      case when v_grantee = 0 then 'public' else v_grantee::regrole::text end);
  end loop;
  for v_grantee in select proowner from pg_catalog.pg_proc
    where pronamespace = v_tasks.relnamespace and proname = 'outbox_claim_v1'
      and not pg_has_role(proowner, v_tasks.relowner, 'USAGE')
  loop
    execute format('grant select, insert, update, delete on %I.outbox_ages to %s', {schema_literal}, v_grantee::regrole);
  end loop;
end $outbox$;

-- Claims and heartbeats set none of these columns, and the conditions are false for a first attempt that succeeds.
-- The triggers must not fire on a logical subscriber, which gets the table's rows from its publisher.
drop trigger if exists outbox_store_age on {schema}.outbox_tasks;
create trigger outbox_store_age after update of queue, settled_at, retry_count, lost_count on {schema}.outbox_tasks
  for each row when (coalesce(new.last_error, old.last_error) <> 'no answer yet'
    or greatest(old.retry_count, new.retry_count, old.lost_count, new.lost_count) > 0)
  execute function {schema}.outbox_store_age();
drop trigger if exists outbox_delete_age on {schema}.outbox_tasks;
create trigger outbox_delete_age after delete on {schema}.outbox_tasks
  for each row when (old.settled_at is null
    and (old.last_error <> 'no answer yet' or greatest(old.retry_count, old.lost_count) > 0))
  execute function {schema}.outbox_store_age();
drop trigger if exists outbox_clear_ages on {schema}.outbox_tasks;
create trigger outbox_clear_ages after truncate on {schema}.outbox_tasks execute function {schema}.outbox_store_age();

-- The snoozes of jobs. A new column in outbox_tasks would break archives and subscribers that copy whole rows.

create table if not exists {schema}.outbox_snoozes (
  seq bigint primary key,
  -- The number of snoozes in a row, and the times of the first and the latest one.
  count bigint not null default 1,
  first_at timestamptz not null default now(),
  last_at timestamptz not null default now(),
  reason text
) with (fillfactor = 50);
create index if not exists outbox_snoozes_first_at on {schema}.outbox_snoozes (first_at);
comment on table {schema}.outbox_snoozes is 'Internal. The consecutive snoozes of each job.';

-- The table gets the owner of outbox_tasks. Roles that can read that whole table, such as one for backups, can read it too.
do $outbox$
declare v_tasks pg_catalog.pg_class; v_grantee oid;
begin
  select * into v_tasks from pg_catalog.pg_class where oid = (quote_ident({schema_literal}) || '.outbox_tasks')::regclass;
  execute format('alter table %I.outbox_snoozes owner to %s', {schema_literal}, v_tasks.relowner::regrole);
  for v_grantee in select grantee from pg_catalog.aclexplode(v_tasks.relacl) where privilege_type = 'SELECT' loop
    execute format('grant select on %I.outbox_snoozes to %s', {schema_literal},
      case when v_grantee = 0 then 'public' else v_grantee::regrole::text end);
  end loop;
end $outbox$;

-- The definitions, state and recent runs of schedules. See docs/internals/schedules.md.

alter table {schema}.outbox_schedules
  -- The number of changes. A process writes the row only if it still has the revision that the process has read.
  add if not exists revision bigint not null default 0,
  -- No tick up to this time remains to be fired. If it is NULL, last_tick applies.
  add if not exists checked_until timestamptz,
  add if not exists paused_at timestamptz,
  -- The scheduler's other state, as JSON.
  add if not exists state text not null default '{}';
comment on table {schema}.outbox_schedules is 'The progress of each cron schedule.';

-- A definition contains a payload, which some readers of outbox_schedules may not see.
create table if not exists {schema}.outbox_schedule_definitions (
  name text primary key,
  definition text not null
);
comment on table {schema}.outbox_schedule_definitions is 'Internal. The settings of each schedule that are in force, as JSON.';

create table if not exists {schema}.outbox_schedule_runs (
  name text not null,
  scheduled_at timestamptz not null,
  id uuid not null,
  is_manual boolean not null,
  enqueued_at timestamptz not null default now(),
  -- A copy of the event's result, which outlasts the event.
  status text not null default 'PENDING',
  settled_at timestamptz,
  failed_at timestamptz,
  retry_count int not null default 0,
  primary key (name, scheduled_at, id)
);
create index if not exists outbox_unfinished_runs on {schema}.outbox_schedule_runs (name) where status <> 'PUBLISHED';
comment on table {schema}.outbox_schedule_runs is 'Internal. The recent runs of each schedule.';

drop trigger if exists outbox_on_delete on {schema}.outbox_tasks;
create trigger outbox_on_delete after delete on {schema}.outbox_tasks
  for each row when (old.last_error is not null or old.aggregate_type = 'outbox-schedule') execute function {schema}.outbox_on_delete();

-- The function is installed later, with the others.
do $outbox$
begin
  if to_regprocedure(quote_ident({schema_literal}) || '.outbox_on_last_tick()') is null then
    create function {schema}.outbox_on_last_tick() returns trigger language plpgsql as 'begin return new; end';
  end if;
end $outbox$;
drop trigger if exists outbox_on_last_tick on {schema}.outbox_schedules;
create trigger outbox_on_last_tick before update of last_tick on {schema}.outbox_schedules
  for each row when (new.revision = old.revision) execute function {schema}.outbox_on_last_tick();

-- The new tables get the owner of outbox_tasks. Roles that can read that whole table, such as one for backups, can read them too.
do $outbox$
declare v_tasks pg_catalog.pg_class; v_table text; v_grantee oid;
begin
  select * into v_tasks from pg_catalog.pg_class where oid = (quote_ident({schema_literal}) || '.outbox_tasks')::regclass;
  foreach v_table in array array['outbox_schedule_definitions', 'outbox_schedule_runs'] loop
    execute format('alter table %I.%I owner to %s', {schema_literal}, v_table, v_tasks.relowner::regrole);
    for v_grantee in select grantee from pg_catalog.aclexplode(v_tasks.relacl) where privilege_type = 'SELECT' loop
      execute format('grant select on %I.%I to %s', {schema_literal}, v_table,
        case when v_grantee = 0 then 'public' else v_grantee::regrole::text end);
    end loop;
  end loop;
end $outbox$;

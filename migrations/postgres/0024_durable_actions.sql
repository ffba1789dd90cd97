-- Bulk actions that survive their process. See "Bulk actions" in docs/state-machine.md.

-- These columns are NULL for actions without a selection, and for those of earlier releases.
alter table {schema}.outbox_actions
  add if not exists state text, -- running, done, interrupted or failed
  add if not exists error text,
  add if not exists total bigint,
  add if not exists selected bigint, -- how much of the selection is stored; less than total only at the start
  add if not exists processed bigint, -- events that were changed or skipped
  add if not exists command text, -- identifies the command that resumes the action; NULL once it cannot be resumed
  add if not exists interval_us bigint, -- the time per event, if the rate is limited
  add if not exists runner bigint, -- the fencing token of the process that works on the action
  add if not exists lease_until timestamptz,
  add if not exists held_queues text[];
create index if not exists outbox_unfinished_actions on {schema}.outbox_actions (no) where command is not null;

-- For a replay, the delivery that the event had before.
alter table {schema}.outbox_action_events add if not exists delivered_at timestamptz, add if not exists receipt text;

alter table {schema}.outbox_queues add if not exists held_until timestamptz;
comment on column {schema}.outbox_queues.held_until is 'Until this time, a running cancel stops claims from the queue.';

create table if not exists {schema}.outbox_action_selection (
  action bigint not null,
  ordinal bigint not null,
  id uuid not null,
  change text not null, -- the action's `what`, except that the undo of a cancel replays some of its events
  target text, -- the queue to move the event to
  primary key (action, ordinal)
) with (autovacuum_vacuum_threshold = 1000, autovacuum_vacuum_scale_factor = 0);
create index if not exists outbox_action_selection_id on {schema}.outbox_action_selection (id);
comment on table {schema}.outbox_action_selection is 'Internal. The events that unfinished actions have yet to change.';

-- The function is installed later, with the others.
do $outbox$
begin
  if to_regprocedure(quote_ident({schema_literal}) || '.outbox_on_delete()') is null then
    create function {schema}.outbox_on_delete() returns trigger language plpgsql as 'begin return null; end';
  end if;
end $outbox$;
drop trigger if exists outbox_on_delete on {schema}.outbox_tasks;
create trigger outbox_on_delete after delete on {schema}.outbox_tasks
  for each row when (old.last_error is not null) execute function {schema}.outbox_on_delete();

-- The new table gets the owner and the privileges of outbox_claims, so that existing roles, such as one for backups, keep working.
do $outbox$
declare v_claims pg_catalog.pg_class; v_grant record;
begin
  select * into v_claims from pg_catalog.pg_class where oid = (quote_ident({schema_literal}) || '.outbox_claims')::regclass;
  execute format('alter table %I.outbox_action_selection owner to %s', {schema_literal}, v_claims.relowner::regrole);
  for v_grant in select * from pg_catalog.aclexplode(v_claims.relacl) loop
    execute format('grant %s on %I.outbox_action_selection to %s', v_grant.privilege_type, {schema_literal},
      case when v_grant.grantee = 0 then 'public' else v_grant.grantee::regrole::text end);
  end loop;
end $outbox$;

-- Prepares for the migrations up to {last}. The tables that they change are already locked.
do $outbox$
declare
  v_version bigint := ({schema_version});
  v_history regclass := format('%I.outbox_migrations', {schema_literal});
  v_subscribed regclass[] := array(
    select c.oid from pg_catalog.pg_class c join pg_catalog.pg_namespace n on n.oid = c.relnamespace
    where n.nspname = {schema_literal} and starts_with(c.relname, 'outbox_')
      and c.oid in (select srrelid from pg_catalog.pg_subscription_rel));
  v_table regclass;
begin
  -- A publisher records the same migrations as its subscriber. A duplicate key would stop the subscription.
  if v_history = any(v_subscribed) then
    if not exists (select from pg_catalog.pg_trigger
      where tgrelid = v_history and tgname = 'outbox_skip_recorded')
    then
      execute format('create or replace function %I.outbox_skip_recorded() returns trigger language plpgsql '
        'set search_path = pg_catalog, pg_temp as %L', {schema_literal}, format(
          'begin if new.version in (select version from %I.outbox_migrations) then return null; end if; '
          'return new; end', {schema_literal}));
      create trigger outbox_skip_recorded before insert on {schema}.outbox_migrations
        for each row execute function {schema}.outbox_skip_recorded();
    end if;
    alter table {schema}.outbox_migrations enable replica trigger outbox_skip_recorded;
  end if;

  delete from {schema}.outbox_migrations where version > v_version and version <= {last};

  if v_subscribed = '{}' or v_version = 0 then return; end if;
  -- A disabled subscription may be left over from a switchover, which has then advanced the sequence.
  if not exists (select from pg_catalog.pg_subscription join pg_catalog.pg_database d on d.oid = subdbid
      where datname = current_database() and subenabled)
    and not exists (select from {schema}.outbox_claims, {schema}.outbox_tasks_seq_seq
      where seq_from > last_value or not is_called)
  then
    return;
  end if;
  raise warning 'this database subscribes to the outbox tables. Migrate its publisher too, and then refresh '
    'the subscription (see docs/upgrading.md)';

  -- The subscriber receives the rows that the publisher's migrations change, so it must not change them too.
  -- These triggers are dropped before the commit.
  create or replace function {schema}.outbox_skip_write() returns trigger language plpgsql
    as 'begin return null; end';
  for v_table in select relation from pg_catalog.pg_locks
    where pid = pg_backend_pid() and mode = 'AccessExclusiveLock' and relation = any(v_subscribed::oid[])
      and relation <> v_history
  loop
    execute format('create trigger outbox_skip_write before insert or update or delete on %s '
      'for each row execute function %I.outbox_skip_write()', v_table, {schema_literal});
  end loop;
  -- Migration 30 would fill this column from the sequence, which is not replicated. Actions could then not be
  -- undone or resumed after a switchover. With NULL, only created_at identifies a reused id.
  if v_version < 30 then
    alter table if exists {schema}.outbox_action_events add if not exists max_seq bigint;
    alter table if exists {schema}.outbox_action_selection add if not exists max_seq bigint;
  end if;
end $outbox$;

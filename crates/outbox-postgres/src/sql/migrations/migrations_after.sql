-- Gives the database its offset for ids. Stores the schema's version in a function, so that it is copied with the schema and never
-- with the data.
do $outbox$
declare
  v_version bigint := (select greatest({last}, max(version)) from {schema}.outbox_migrations
    where version <= ({schema_version}));
  v_function record;
begin
  if to_regprocedure(format('%I.outbox_skip_write()', {schema_literal})) is not null then
    drop function {schema}.outbox_skip_write() cascade;
  end if;

  -- A subscriber receives its publisher's offset.
  if to_regclass(format('%I.outbox_identity', {schema_literal})) is not null and not exists (
    select from pg_catalog.pg_subscription_rel where srrelid = format('%I.outbox_tasks', {schema_literal})::regclass)
  then
    -- A database that has had events keeps its ids. Its row counts as older than that of any database into which it is restored.
    insert into {schema}.outbox_identity (id_offset, created_at)
    select case when is_used then 0 else ('x' || right(gen_random_uuid()::text, 12))::bit(48)::bigint end,
      case when is_used then 'epoch' else clock_timestamp() end
    from (select is_called or exists (select from {schema}.outbox_tasks) as is_used from {schema}.outbox_tasks_seq_seq) store
    where not exists (select from {schema}.outbox_identity);
  end if;

  execute format('create or replace function %I.outbox_schema_version() returns int language sql as %L',
    {schema_literal}, 'select ' || v_version);

  -- The owner of the other functions must be able to run the next migration.
  for v_function in
    select p.oid::regprocedure as signature, other.proowner::regrole as owner
    from pg_catalog.pg_proc p join pg_catalog.pg_namespace n on n.oid = p.pronamespace
      join pg_catalog.pg_proc other on other.pronamespace = n.oid and other.proname = 'outbox_settle_v2'
    where n.nspname = {schema_literal} and p.proname in ('outbox_schema_version', 'outbox_skip_recorded')
  loop
    execute format('alter function %s owner to %s', v_function.signature, v_function.owner);
    execute format('revoke all on function %s from public', v_function.signature);
  end loop;
end $outbox$;

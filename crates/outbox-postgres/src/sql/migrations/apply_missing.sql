-- Applies the rows of v_migrations that the database lacks. An enclosing block declares that cursor, the tables
-- and the statements.
declare
  v_version bigint; v_last bigint; v_is_schema_copy boolean;
  v_give_up_at timestamptz := clock_timestamp() + interval '2 minutes';
  v_check_function_bodies text := current_setting('check_function_bodies');
  v_has_lock boolean; v_existing name[]; v_applied bigint[] := '{}'; v_locks text[]; v_has_functions boolean; v_names text;
begin
  loop
    execute v_migrations_lock_sql into v_has_lock;
    v_existing := array(select relname from pg_catalog.pg_class c join pg_catalog.pg_namespace n on n.oid = c.relnamespace
      where nspname = {schema_literal} and relname in ('outbox_migrations', 'outbox_tasks', 'outbox_reader'));
    if v_existing @> '{outbox_tasks, outbox_reader}' and 'outbox_migrations' <> all(v_existing) then
      raise exception 'cannot migrate: the schema % is a source, which cannot be a store. Make its URL source.url, and print '
        'its script with `outbox migrate sql --source`', {schema_literal};
    elsif 'outbox_migrations' = any(v_existing) then
      execute v_schema_version_sql into v_version;
      v_applied := array(select version from {schema}.outbox_migrations where version <= v_version);
    end if;
    v_is_schema_copy := v_applied = '{}' and 'outbox_tasks' = any(v_existing);
    if v_is_schema_copy and {after} between 1 and v_version then
      v_applied := array(select generate_series(1, v_version));
    elsif v_is_schema_copy then
      raise exception 'cannot migrate: the schema % has a table outbox_tasks, but no migrations are recorded. If the schema was '
        'copied without its data, run `outbox migrate up`. If the table is your own, use another schema', {schema_literal};
    end if;
    if {after} > all(v_applied || 0::bigint) then
      raise exception 'cannot migrate: this script starts after migration {after}, which the schema % does not have. '
        'Create the script without the option `after`, or run `outbox migrate up`', {schema_literal};
    end if;

    v_locks := null;
    v_has_functions := false;
    for migration in v_migrations(v_applied) loop
      v_last := migration.version;
      v_locks := v_locks || string_to_array(migration.locks, ' ');
      v_has_functions := v_has_functions or migration.sql is null;
    end loop;
    if not found then return; end if;
    exit when v_has_lock;
    -- The other process has only indexes left to build. A concurrent build waits for this statement, which must not wait in turn.
    if v_last <= v_version then return; end if;
    if clock_timestamp() > v_give_up_at then
      raise exception 'cannot migrate: another process has been migrating the schema % for 2 minutes. Migrate again when it has '
        'finished', {schema_literal} using errcode = 'lock_not_available';
    end if;
    perform pg_sleep(0.1);
  end loop;

  if v_has_functions then
    select string_agg(substring(definition from '[.](outbox_[a-z0-9_]+)[(]'), ' ') into v_names
    from unnest((string_to_array(v_functions_sql, 'create or replace function '))[2 :]) definition;
    execute replace(v_functions_before_sql, '{functions}', v_names);
  end if;
  execute replace(replace(v_data_api_before_sql, '{tables}', v_tables || ' ' || v_webhook_relations), '{api_roles}', v_api_roles_sql);
  if v_applied = '{}' then
    execute v_migrations_table_sql;
  elsif v_locks <> '{}' then
    execute replace(v_migrations_lock_tables_sql, '{tables}', (
      select string_agg(relname, ' ' order by place)
      from unnest(string_to_array(v_tables || ' ' || v_webhook_relations, ' ')) with ordinality as listed (relname, place)
      where relname = any(v_locks)));
  end if;
  execute replace(replace(v_migrations_before_sql, '{last}', v_last::text), '{schema_version}', v_schema_version_sql);
  for migration in v_migrations(v_applied) loop
    if migration.sql is not null then execute migration.sql; end if;
    -- `outbox migrate up` restores the history of a copy only while it is empty.
    continue when v_is_schema_copy;
    insert into {schema}.outbox_migrations (version, name, breaking) values (migration.version, migration.name, migration.breaking);
  end loop;
  if v_has_functions then
    -- The functions are in alphabetical order, so one can call another that does not exist yet.
    perform set_config('check_function_bodies', 'off', true);
    execute v_functions_sql;
    execute replace(replace(v_functions_after_sql, '{functions}', v_names), '{tables}', v_tables);
  end if;
  execute replace(replace(v_migrations_after_sql, '{last}', v_last::text), '{schema_version}', v_schema_version_sql);
  execute v_data_api_after_sql;
  perform set_config('check_function_bodies', v_check_function_bodies, true);
end;

-- Takes every table lock that the migrations below need. Other sessions queue behind a waiting lock request,
-- so each attempt is short, and a failed attempt releases all its locks. Each attempt ends well before
-- deadlock_timeout, so that deadlock detection does not abort another session.
do $outbox$
declare
  v_tables regclass[] := array(
    select c.oid from unnest(string_to_array('{tables}', ' ')) with ordinality as wanted (relname, place)
      join pg_catalog.pg_class c using (relname) join pg_catalog.pg_namespace n on n.oid = c.relnamespace
    where n.nspname = {schema_literal} order by place);
  v_tasks regclass := to_regclass(quote_ident({schema_literal}) || '.outbox_tasks');
  v_database oid := (select oid from pg_catalog.pg_database where datname = current_database());
  v_timeout interval := coalesce(nullif(current_setting('outbox.migration_lock_timeout', true), ''), '150ms');
  -- Give up before statement_timeout fires, because that error would not name the blocking connection.
  v_give_up_at timestamptz := clock_timestamp()
    + least(interval '1 minute', 0.6 * nullif(current_setting('statement_timeout'), '0')::interval);
  v_table regclass; v_deadline timestamptz; v_holders text[]; v_blockers text;
begin
  loop
    begin
      -- Autovacuum gives up its lock only after another session has waited for deadlock_timeout. Waiting that
      -- long is safe here, because SHARE UPDATE EXCLUSIVE mode blocks neither reads nor writes.
      perform set_config('lock_timeout', (setting::bigint + 1000)::text, true)
      from pg_catalog.pg_settings where name = 'deadlock_timeout';
      foreach v_table in array v_tables loop
        execute format('lock table %s in share update exclusive mode', v_table);
      end loop;

      -- The timeout restarts when the loop reaches outbox_tasks. Producers are delayed only from that point
      -- on, so they wait for at most one timeout.
      v_deadline := clock_timestamp() + v_timeout;
      foreach v_table in array v_tables loop
        if v_table = v_tasks then v_deadline := clock_timestamp() + v_timeout; end if;
        perform set_config('lock_timeout',
          greatest(1, extract(epoch from v_deadline - clock_timestamp()) * 1000)::int::text, true);
        execute format('lock table %s in access exclusive mode', v_table);
      end loop;
      -- The tables stay locked until the migration commits, so keep any further lock waits short.
      perform set_config('lock_timeout', '100ms', true);
      -- Producers are waiting from here on, so skip compiling each function as it is installed.
      perform set_config('check_function_bodies', 'off', true);
      return;
    exception when lock_not_available or deadlock_detected then
      v_holders := array(select virtualtransaction from pg_catalog.pg_locks
        where database = v_database and relation = v_table and granted and mode <> 'SIReadLock'
          and pid is distinct from pg_backend_pid());
    end;

    -- Wait up to about five seconds for the transactions that are using the table to end. Retrying the lock
    -- before they end would only delay producers.
    for v_poll in 1..10 loop
      perform pg_sleep(0.25 + random() / 2), pg_stat_clear_snapshot();
      -- Every role can see pid, role and application. The query is left out because it may contain a payload.
      select string_agg(case when l.pid is null then 'a prepared transaction (see pg_prepared_xacts)'
        else format('pid %s (%s)', l.pid, concat_ws(', ',
          coalesce('role ' || quote_ident(a.usename), a.backend_type, 'background process'),
          'application ' || quote_literal(nullif(a.application_name, '')), a.state,
          'open for ' || date_trunc('second', clock_timestamp() - a.xact_start))) end, ', ' order by l.pid)
      into v_blockers
      from (select distinct pid from pg_catalog.pg_locks
        where database = v_database and relation = v_table and granted and mode <> 'SIReadLock'
          and virtualtransaction = any(v_holders)) l
      left join pg_catalog.pg_stat_activity a on a.pid = l.pid;
      if clock_timestamp() > v_give_up_at then
        raise exception 'cannot lock % for the migration, and nothing was changed. %', v_table, coalesce(
          'It is in use by ' || v_blockers || '. Migrate again when that transaction has ended, or end it with pg_terminate_backend',
          'Overlapping transactions keep it in use. Migrate at a quieter time, or raise outbox.migration_lock_timeout '
          '(see docs/upgrading.md)') using errcode = 'lock_not_available';
      end if;
      exit when v_blockers is null;
      if v_poll = 1 then
        raise warning 'the migration is waiting to lock %, which is in use by %', v_table, v_blockers;
      end if;
    end loop;
  end loop;
end $outbox$;

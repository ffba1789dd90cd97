-- Gives all outbox functions the same owner, so that SECURITY DEFINER functions do not run as the
-- administrator who happened to migrate. Also grants EXECUTE on new versioned functions to every role that
-- can claim events, so that relays keep working after an upgrade.
do $outbox$
declare
  v_schema oid := (select oid from pg_catalog.pg_namespace where nspname = {schema_literal});
  v_before jsonb := coalesce(nullif(current_setting('outbox.functions', true), ''), '{}');
  v_owner regrole := current_setting('outbox.function_owner');
  v_callers text := current_setting('outbox.function_callers');
  v_tasks regclass := format('%I.outbox_tasks', {schema_literal});
  v_function record;
begin
  -- If a superuser installed the outbox and gave the tables to another role, give the functions to that role
  -- too.
  if (select rolsuper from pg_catalog.pg_roles where oid = v_owner) then
    v_owner := coalesce((
      select min(relowner) from pg_catalog.pg_class
      where relnamespace = v_schema and relname = any(string_to_array('{tables}', ' ')::name[])
      having min(relowner) = max(relowner) and has_schema_privilege(min(relowner), v_schema, 'USAGE')), v_owner::oid);
  end if;

  for v_function in
    -- The functions that were just installed. An application's overloads are unchanged, so they are skipped.
    select oid::regprocedure as signature, proname, proowner, v_before ->> oid::text is null as is_new
    from pg_catalog.pg_proc
    where pronamespace = v_schema and proname = any(string_to_array('{functions}', ' ')::name[])
      and v_before ->> oid::text is distinct from ctid::text
  loop
    if v_function.proowner <> v_owner then
      execute format('alter function %s owner to %s', v_function.signature, v_owner);
    end if;
    continue when not v_function.is_new;
    -- Producers call these functions. A database can revoke the default that lets everyone do so.
    if v_function.proname in ('outbox_enqueue', 'outbox_enqueue_job', 'outbox_enqueue_unique_job', 'outbox_id_for_key',
        'outbox_cancel_job', 'outbox_reschedule_job') then
      execute format('grant execute on function %s to public', v_function.signature);
      continue;
    end if;
    execute format('revoke all on function %s from public', v_function.signature);
    if v_function.proname ~ '_v[0-9]+$' and v_callers <> '' then
      execute format('grant execute on function %s to %s', v_function.signature, v_callers);
    end if;
  end loop;

  -- The update in outbox_at_commit would silently find no row.
  if not {schema}.outbox_has_all_rows(pg_get_userbyid(v_owner), v_tasks, 'UPDATE') then
    raise exception 'cannot migrate: row-level security limits the role %, which owns the outbox''s functions and needs all rows to '
      'keep events in order. Exempt it from any restrictive policy, and run: CREATE POLICY outbox_owner ON %.outbox_tasks TO % USING (true)',
      v_owner, quote_ident({schema_literal}), v_owner;
  end if;
end $outbox$;

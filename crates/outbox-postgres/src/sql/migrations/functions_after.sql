-- Gives all outbox functions the same owner, so that SECURITY DEFINER functions do not run as the
-- administrator who happened to migrate. Also grants EXECUTE on new versioned functions to every role that
-- can claim events, so that relays keep working after an upgrade.
do $outbox$
declare
  v_schema oid := (select oid from pg_catalog.pg_namespace where nspname = {schema_literal});
  v_before jsonb := coalesce(nullif(current_setting('outbox.functions', true), ''), '{}');
  v_owner regrole; v_callers text; v_function record;
  v_tasks regclass := format('%I.outbox_tasks', {schema_literal}); v_limited_roles text;
begin
  select proowner into v_owner from pg_catalog.pg_proc where pronamespace = v_schema and proname = 'outbox_claim_v1';
  -- If a superuser installed the outbox and gave the tables to another role, give the functions to that role
  -- too.
  if (select rolsuper from pg_catalog.pg_roles where oid = v_owner) then
    v_owner := coalesce((
      select min(relowner) from pg_catalog.pg_class
      where relnamespace = v_schema and relname = any(string_to_array('{tables}', ' ')::name[])
      having min(relowner) = max(relowner) and has_schema_privilege(min(relowner), v_schema, 'USAGE')), v_owner::oid);
  end if;

  select string_agg(distinct case when a.grantee = 0 then 'public' else a.grantee::regrole::text end, ', ') into v_callers
  from pg_catalog.pg_proc p, pg_catalog.aclexplode(coalesce(p.proacl, pg_catalog.acldefault('f', p.proowner))) a
  where p.pronamespace = v_schema and p.proname in ('outbox_claim_v1', 'outbox_claim_unordered_v1');

  for v_function in
    -- The functions that were just installed. An application's overloads are unchanged, so they are skipped.
    select oid::regprocedure as signature, proname, proowner, v_before ->> oid::text is null as is_new
    from pg_catalog.pg_proc
    where pronamespace = v_schema and proname = any(string_to_array('{functions}', ' ')::name[])
      and v_before ->> oid::text is distinct from ctid::text
    union all
    -- Trigger functions from earlier releases, which are no longer used.
    select oid::regprocedure, proname, proowner, false from pg_catalog.pg_proc
    where pronamespace = v_schema and proname in ('outbox_guard', 'outbox_past_is_ready', 'outbox_wake_up')
      and prorettype = 'trigger'::regtype and pg_has_role(proowner, 'USAGE')
  loop
    if v_function.proowner <> v_owner then
      execute format('alter function %s owner to %s', v_function.signature, v_owner);
    end if;
    continue when not v_function.is_new or v_function.proname = 'outbox_enqueue';
    -- Producers call these functions. A database can revoke the default that lets everyone do so.
    if v_function.proname in ('outbox_enqueue_job', 'outbox_enqueue_unique_job', 'outbox_id_for_key') then
      execute format('grant execute on function %s to public', v_function.signature);
      continue;
    end if;
    execute format('revoke all on function %s from public', v_function.signature);
    if v_function.proname ~ '_v[0-9]+$' and v_callers is not null then
      execute format('grant execute on function %s to %s', v_function.signature, v_callers);
    end if;
  end loop;

  -- The update in outbox_at_commit would silently find no row.
  if not {schema}.outbox_has_all_rows(pg_get_userbyid(v_owner), v_tasks, 'UPDATE') then
    raise exception 'cannot migrate: row-level security limits the role %, which owns the outbox''s functions and needs all rows to '
      'keep events in order. Exempt it from any restrictive policy, and run: CREATE POLICY outbox_owner ON %.outbox_tasks TO % USING (true)',
      v_owner, quote_ident({schema_literal}), v_owner;
  end if;

  -- The functions of earlier releases ignore row-level security. Do not lock out a process that relies on that.
  if (select relrowsecurity from pg_catalog.pg_class where oid = v_tasks)
    and has_table_privilege('pg_catalog.pg_stat_activity', 'SELECT')
    and exists (select from pg_catalog.pg_proc
      where pronamespace = v_schema and proname = 'outbox_has_all_rows' and v_before ->> oid::text is null)
  then
    select string_agg(distinct format('%I (policies: %s)', usename, {schema}.outbox_policy_names(usename, v_tasks)), ', ')
    into v_limited_roles from pg_catalog.pg_stat_activity
    where datname = current_database() and application_name = 'outbox' and usename <> session_user
      and usesysid <> v_owner and has_any_column_privilege(usesysid, v_tasks, 'UPDATE')
      and not {schema}.outbox_has_all_rows(usename, v_tasks, 'UPDATE');
    if v_limited_roles is not null then
      raise exception 'cannot migrate: the running relays or workers of the role % would stop, because they now need '
        'all rows of % under row-level security. Give the role BYPASSRLS, or a policy with USING (true) and no '
        'restrictive policy', v_limited_roles, v_tasks;
    end if;
  end if;
end $outbox$;

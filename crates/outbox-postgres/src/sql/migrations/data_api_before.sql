-- Refuses to upgrade an outbox that default privileges have opened to a data API, and records the objects that exist
-- before the migrations.
do $outbox$
declare
  v_schema oid := (select oid from pg_catalog.pg_namespace where nspname = {schema_literal});
  v_tasks pg_catalog.pg_class := (select c from pg_catalog.pg_class c where relnamespace = v_schema and relname = 'outbox_tasks');
  v_api_roles oid[] := array({api_roles});
  v_roles text; v_grantees text; v_memberships text;
begin
  -- TRUNCATE is the sign of GRANT ALL. Revoking it here could fail the transactions of a trigger that writes events as such a role.
  select string_agg(distinct api_role::regrole::text, ', '),
    string_agg(distinct case when grantee = 0 then 'PUBLIC' when grantee = any(v_api_roles) then grantee::regrole::text end, ', '),
    string_agg(distinct format('REVOKE %s FROM %s; ', roleid::regrole, api_role::regrole), '') filter (where roleid is not null)
  into v_roles, v_grantees, v_memberships
  from unnest(v_api_roles) api_role cross join pg_catalog.aclexplode(v_tasks.relacl)
    left join pg_catalog.pg_auth_members on member = api_role
      and case when grantee <> all(v_api_roles || 0::oid) then pg_has_role(roleid, grantee, 'MEMBER') end
  where privilege_type = 'TRUNCATE' and not v_tasks.relrowsecurity and grantee <> v_tasks.relowner
    and has_schema_privilege(api_role, v_schema, 'USAGE') and case when grantee = 0 then true else pg_has_role(api_role, grantee, 'USAGE') end;
  if v_roles is not null then
    raise exception 'cannot migrate: the outbox is open to %, and therefore to the clients of a data API, such as Supabase''s. '
      'If triggers or functions write events as these roles, make them SECURITY DEFINER. Make sure that your application and '
      'relays have grants of their own, and then run as the owner: %', v_roles, trim(concat(v_memberships,
      (select 'REVOKE ALL ON FUNCTION ' || string_agg(format('%I.%I(%s)', {schema_literal}, proname, oidvectortypes(proargtypes)), ', ')
        from pg_catalog.pg_proc where pronamespace = v_schema and prosecdef
          and proname in ('outbox_ack', 'outbox_resend_delivery', 'outbox_resend_failed')) || ' FROM ' || v_grantees || '; ',
      (select 'REVOKE ALL ON TABLE ' || string_agg(format('%I.%I', {schema_literal}, relname), ', ' order by relname)
        from pg_catalog.pg_class where relnamespace = v_schema
          and relname = any(string_to_array('{tables} outbox_migrations', ' ')::name[])) || ' FROM ' || v_grantees || ';'));
  end if;

  perform set_config('outbox.api_roles', v_api_roles::text, true);
  -- A first installation may already have created outbox_migrations.
  perform set_config('outbox.existing_objects', array(
    select oid from pg_catalog.pg_class where relnamespace = v_schema and starts_with(relname, 'outbox_')
      and (v_tasks.oid is not null or relname <> 'outbox_migrations')
    union all
    select oid from pg_catalog.pg_proc where pronamespace = v_schema and starts_with(proname, 'outbox_'))::text, true);
end $outbox$;

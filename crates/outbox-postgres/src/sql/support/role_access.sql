-- Returns each way in which a role can use the relations $2 and the functions $3 of the schema $1, insert into
-- an adopted table, or select from outbox_in_flight. Superusers are left out. It reads only the system catalogs
-- and locks no table, so any role can run it at any time.
with recursive outbox as (
  select oid, nspname from pg_catalog.pg_namespace n
  -- If the other outbox tables are missing, outbox_tasks is an unrelated table of the application.
  where nspname = $1 and exists (select from pg_catalog.pg_class where relnamespace = n.oid and relname = 'outbox_claims')),
-- outbox_in_flight, and the views that read it.
in_flight_views(oid) as (
  select c.oid from outbox join pg_catalog.pg_class c on relnamespace = outbox.oid where relname = 'outbox_in_flight'
  union
  select c.oid from in_flight_views used
    join pg_catalog.pg_depend on refclassid = 'pg_catalog.pg_class'::regclass and refobjid = used.oid
    join pg_catalog.pg_rewrite rule on classid = rule.tableoid and objid = rule.oid
    join pg_catalog.pg_class c on c.oid = ev_class and relkind = 'v'),
relations as (
  select oid, 'VIEW' as kind from in_flight_views
  union all
  select c.oid, 'TABLE' from outbox join pg_catalog.pg_class c on relnamespace = outbox.oid where relname = any($2)
  union all
  select tgrelid, 'ADOPTED' from outbox join pg_catalog.pg_proc p on pronamespace = outbox.oid
    join pg_catalog.pg_trigger on tgfoid = p.oid and tgname = 'outbox_adopt' and tgparentid = 0),
grants as (
  select c.oid as relation, kind, relnamespace as namespace, relname as name,
    format('%s.%I', relnamespace::regnamespace, relname) as object, grantee, privilege
  from relations join pg_catalog.pg_class c using (oid), lateral (
    select grantee, privilege_type as privilege from aclexplode(coalesce(relacl, acldefault('r', relowner)))
    union
    select grantee, privilege_type from pg_catalog.pg_attribute, aclexplode(attacl) where attrelid = c.oid and not attisdropped
    union
    select to_regrole(case privilege when 'SELECT' then 'pg_read_all_data' else 'pg_write_all_data' end), privilege
    from unnest(array['SELECT', 'INSERT', 'UPDATE', 'DELETE']) privilege) granted
  where case kind when 'ADOPTED' then privilege = 'INSERT' when 'VIEW' then privilege = 'SELECT'
    else privilege in ('SELECT', 'INSERT', 'UPDATE', 'DELETE') or privilege = 'TRUNCATE' and relkind <> 'v' end
  union all
  select null, 'FUNCTION', pronamespace, proname, format('%I.%I(%s)', nspname, proname, oidvectortypes(proargtypes)), grantee, privilege_type
  from outbox join pg_catalog.pg_proc on pronamespace = outbox.oid, aclexplode(coalesce(proacl, acldefault('f', proowner)))
  where proname = any($3) and prosecdef),
roles as (
  select oid, rolname, quote_ident(rolname) as quoted, rolbypassrls,
    rolcanlogin and exists (select from outbox join pg_catalog.pg_proc p on pronamespace = outbox.oid
      where proname ~ '^outbox_claim_v[0-9]+$' and has_function_privilege(r.oid, p.oid, 'EXECUTE')) as can_claim,
    -- These are the columns that outbox_is_visible reads.
    (select bool_and(has_column_privilege(r.oid, c.oid, case relname when 'outbox_tasks' then 'id' else 'token' end, 'SELECT')
        and has_schema_privilege(r.oid, outbox.oid, 'USAGE'))
      from outbox join pg_catalog.pg_class c on relnamespace = outbox.oid
      where relname in ('outbox_tasks', 'outbox_claims')) as can_read_in_flight
  from pg_catalog.pg_roles r where not rolsuper
  union all
  select 0, 'public', 'PUBLIC', false, false, false),
-- Each role with itself, and with the roles that it inherits from or can become.
memberships(member, role_id) as (
  select oid, oid from roles
  union
  select m.member, roleid from memberships m join pg_catalog.pg_auth_members a on a.member = m.role_id),
access as materialized (
  select r.oid as role_id, grants.*, is_subject and (has_all_rows is not true or is_restricted is true) as is_limited,
    is_subject and (has_rows is not true or is_denied is true) as has_no_rows, coalesce(policy_names, '{}') as policies
  from roles r join grants on case when grantee = 0 then true when r.oid <> 0 then pg_has_role(r.oid, grantee, 'USAGE') end,
    lateral (select exists (
      select from pg_catalog.pg_class where oid = relation and relrowsecurity and not rolbypassrls and privilege <> 'TRUNCATE'
        and (relforcerowsecurity or not pg_has_role(r.oid, relowner, 'USAGE'))) as is_subject) row_security,
    lateral (
      select bool_or(polpermissive and condition <> 'false') as has_rows,
        bool_or(polpermissive and condition = 'true' and is_unchecked) as has_all_rows,
        bool_or(not polpermissive and not (condition = 'true' and is_unchecked)) as is_restricted,
        bool_or(not polpermissive and condition = 'false') as is_denied, array_agg(quote_ident(polname)) as policy_names
      from pg_catalog.pg_policy,
        -- pg_get_expr can print a constant without opening the table.
        lateral (select case when polqual::text not like '{CONST %' then 'other' else pg_get_expr(polqual, 0) end as old_rows,
          case when polwithcheck::text not like '{CONST %' then 'other' else pg_get_expr(polwithcheck, 0) end as new_rows) printed,
        lateral (select case privilege when 'INSERT' then coalesce(new_rows, old_rows) else old_rows end as condition,
          privilege <> 'UPDATE' or coalesce(new_rows, 'true') = 'true' as is_unchecked) applied
      where polrelid = relation
        and polcmd::text in ('*', case privilege when 'SELECT' then 'r' when 'INSERT' then 'a' when 'UPDATE' then 'w' else 'd' end)
        and (polroles = '{0}' or exists (select from unnest(polroles) target where pg_has_role(r.oid, target, 'USAGE')))) policies
  where has_schema_privilege(r.oid, namespace, 'USAGE'))
select distinct quoted as role, role_id = r.oid as is_inherited,
  rolname = current_user or can_claim as may_run_relay, can_read_in_flight,
  r.oid in ({api_roles}) as is_api,
  r.oid in (select proowner from outbox join pg_catalog.pg_proc on pronamespace = outbox.oid where proname = 'outbox_at_commit')
    as owns_functions,
  kind, name::text, object, privilege, is_limited, has_no_rows, policies,
  case when grantee = 0 then 'PUBLIC' else grantee::regrole::text end as grantee,
  array(select roleid::regrole::text from pg_catalog.pg_auth_members
    where member = r.oid and grantee <> 0 and pg_has_role(roleid, grantee, 'MEMBER')) as memberships
from access join memberships m using (role_id) join roles r on r.oid = m.member
where rolname !~ '^pg_'

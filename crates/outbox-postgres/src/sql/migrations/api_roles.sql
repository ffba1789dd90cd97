-- Selects the roles that the clients of a data API get. PostgREST logs in as `authenticator` by convention. Supabase's
-- service_role needs a secret key.
select oid from pg_catalog.pg_roles
where not rolsuper and (rolname in ('anon', 'anonymous', 'authenticated', 'web_anon') or rolname <> 'service_role' and oid in (
  select roleid from pg_catalog.pg_auth_members where member = to_regrole('authenticator')))

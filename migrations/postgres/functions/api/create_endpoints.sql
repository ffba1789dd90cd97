-- Creates outbox_endpoints, unless it exists. Roles that can read outbox_tasks can read every column except url and secret.
create or replace function {schema}.outbox_create_endpoints() returns void language plpgsql
  set search_path = pg_catalog, pg_temp
as $outbox$
declare v_table text := format('%I.outbox_endpoints', {schema_literal}); v_grantee oid;
begin
  if to_regclass(v_table) is not null then return; end if;
  create table {schema}.outbox_endpoints (
    id text primary key,
    queue text not null,
    tenant text not null,
    url text not null,
    secret text not null,
    event_types jsonb,
    created_at timestamptz not null default now(),
    disabled_at timestamptz,
    failing_since timestamptz,
    last_error text,
    paused_until timestamptz
  );
  create index outbox_endpoints_tenant on {schema}.outbox_endpoints (queue, tenant);
  create index outbox_endpoints_repaired on {schema}.outbox_endpoints (id) where failing_since is null and paused_until is not null;
  create trigger outbox_on_endpoint_change before insert or update on {schema}.outbox_endpoints
    for each row execute function {schema}.outbox_on_endpoint_change();
  perform {schema}.outbox_make_private(v_table::regclass);
  for v_grantee in select grantee from pg_class, aclexplode(relacl)
    where oid = format('%I.outbox_tasks', {schema_literal})::regclass and privilege_type = 'SELECT' and grantee <> relowner
  loop
    execute format(
      'grant select (id, queue, tenant, event_types, created_at, disabled_at, failing_since, last_error, paused_until) on %s to %s',
      v_table, case when v_grantee = 0 then 'public' else v_grantee::regrole::text end);
  end loop;
end $outbox$;

-- Customers' webhook endpoints, and the log of their deliveries.

-- A trigger validates the rows, because the error of a constraint would quote the secret.
create or replace function {schema}.outbox_on_endpoint_change() returns trigger language plpgsql
  set search_path = pg_catalog, pg_temp
as $outbox$
declare v_problem text := case
  when (new.id collate "C" ~ '^[A-Za-z0-9_-]{1,64}$') is not true then 'id: must be 1 to 64 letters, digits, underscores or hyphens'
  when coalesce(octet_length(new.queue), 0) not between 1 and 128 then 'queue: must be the name of a queue'
  when coalesce(octet_length(new.tenant), 0) not between 1 and 1024 then 'tenant: must be 1 to 1024 bytes long'
  when coalesce(new.url, '') = '' then 'url: is missing'
  when coalesce(new.secret, '') = '' then 'secret: is missing; use whsec_ followed by 24 to 64 random bytes in base64'
  when new.created_at is null then 'created_at: is NULL; omit the column'
  when jsonb_typeof(new.event_types) <> 'array' or new.event_types @? 'strict $[*] ? (@.type() != "string")'
    then 'event_types: must be a JSON array of strings, or NULL for all types' end;
begin
  if v_problem is not null then
    raise exception 'outbox_endpoints.%', v_problem using errcode = 'invalid_parameter_value';
  end if;
  -- An endpoint that is corrected or enabled again gets a fresh start.
  if tg_op = 'UPDATE' and (new.url, new.secret, new.disabled_at) is distinct from (old.url, old.secret, old.disabled_at) then
    new.failing_since := null;
  end if;
  return new;
end $outbox$;

-- Gives a new table or view the owner of outbox_tasks, and revokes what ALTER DEFAULT PRIVILEGES has granted on it.
create or replace function {schema}.outbox_make_private(p_relation regclass) returns void language plpgsql
  set search_path = pg_catalog, pg_temp
as $outbox$
declare
  v_owner regrole := (select relowner from pg_class where oid = format('%I.outbox_tasks', {schema_literal})::regclass);
  v_grantee oid;
begin
  execute format('alter table %s owner to %s', p_relation, v_owner);
  for v_grantee in select distinct grantee from pg_class, aclexplode(relacl) where oid = p_relation and grantee <> v_owner loop
    execute format('revoke all on %s from %s', p_relation, case when v_grantee = 0 then 'public' else v_grantee::regrole::text end);
  end loop;
end $outbox$;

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
    last_error text
  );
  create index outbox_endpoints_tenant on {schema}.outbox_endpoints (queue, tenant);
  create trigger outbox_on_endpoint_change before insert or update on {schema}.outbox_endpoints
    for each row execute function {schema}.outbox_on_endpoint_change();
  perform {schema}.outbox_make_private(v_table::regclass);
  for v_grantee in select grantee from pg_class, aclexplode(relacl)
    where oid = format('%I.outbox_tasks', {schema_literal})::regclass and privilege_type = 'SELECT' and grantee <> relowner
  loop
    execute format('grant select (id, queue, tenant, event_types, created_at, disabled_at, failing_since, last_error) on %s to %s',
      v_table, case when v_grantee = 0 then 'public' else v_grantee::regrole::text end);
  end loop;
end $outbox$;

create or replace view {schema}.outbox_deliveries as
select id, seq, queue, destination as endpoint_id, headers ->> 'x-outbox-tenant' as tenant,
  headers ->> 'x-outbox-origin' as event_id, event_type,
  case
    when status = 'PUBLISHED' then 'delivered'
    when status = 'PROCESSING' then 'sending'
    when failed_at is not null then 'failed'
    when status = 'FAILED' then 'cancelled'
    when last_error is not null then 'retrying'
    else 'waiting' end as status,
  retry_count + (status = 'PUBLISHED')::int as attempts, case when status <> 'PUBLISHED' then last_error end as error,
  receipt, created_at,
  case when status = 'PENDING' then nullif(available_at, 'infinity') end as next_attempt_at, settled_at as finished_at
from {schema}.outbox_tasks where aggregate_type like 'endpoint:%';

-- The functions belong to the owner of the tables, even if an administrator migrates.
do $outbox$
declare
  v_owner regrole := (select relowner from pg_catalog.pg_class where oid = format('%I.outbox_tasks', {schema_literal})::regclass);
  v_function text;
begin
  foreach v_function in array array['outbox_on_endpoint_change()', 'outbox_make_private(regclass)', 'outbox_create_endpoints()'] loop
    execute format('revoke all on function %I.%s from public', {schema_literal}, v_function);
    execute format('alter function %I.%s owner to %s', {schema_literal}, v_function, v_owner);
  end loop;
end $outbox$;

-- If other roles can read the outbox, one of them may make backups. It would either lose the ability to dump the database, or
-- gain access to secrets. The owner then has to request the table.
do $outbox$
begin
  perform {schema}.outbox_make_private(format('%I.outbox_deliveries', {schema_literal})::regclass);
  if not exists (select from pg_catalog.pg_class, pg_catalog.aclexplode(relacl)
    where oid = format('%I.outbox_tasks', {schema_literal})::regclass and privilege_type = 'SELECT' and grantee <> relowner)
  then
    perform {schema}.outbox_create_endpoints();
  end if;
end $outbox$;

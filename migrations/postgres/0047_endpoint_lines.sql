-- Pauses of customers' endpoints, and a delivery log that hides the endpoints' lines and the relay's own errors.

-- The table is optional. If it is created later, outbox_create_endpoints includes the column and the index.
do $outbox$
declare v_table regclass := pg_catalog.to_regclass(pg_catalog.format('%I.outbox_endpoints', {schema_literal})); v_grant record;
begin
  if v_table is null then return; end if;
  alter table {schema}.outbox_endpoints add column if not exists paused_until timestamptz;
  create index if not exists outbox_endpoints_repaired on {schema}.outbox_endpoints (id)
    where failing_since is null and paused_until is not null;
  for v_grant in select privilege_type, grantee from pg_catalog.pg_attribute, pg_catalog.aclexplode(attacl)
    where attrelid = v_table and attname = 'failing_since'
  loop
    execute pg_catalog.format('grant %s (paused_until) on %s to %s', v_grant.privilege_type, v_table,
      case when v_grant.grantee = 0 then 'public' else v_grant.grantee::regrole::text end);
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
    when last_error <> 'waiting for its endpoint' then 'retrying'
    else 'waiting' end as status,
  retry_count + (status = 'PUBLISHED')::int as attempts,
  case when status <> 'PUBLISHED' and last_error <> 'waiting for its endpoint'
      and last_error not like 'the sink is down%' and last_error not like 'invalid configuration: %'
    then split_part(last_error, '; the event cannot be marked FAILED', 1) end as error,
  receipt, created_at,
  case when status = 'PENDING' and available_at < '9000-01-01 UTC' then available_at end as next_attempt_at,
  settled_at as finished_at
from {schema}.outbox_tasks where aggregate_type like 'endpoint:%';

-- Queue limits and cron schedules. See "Limits" and "Schedules" in docs/state-machine.md.

alter table {schema}.outbox_queues add if not exists limited boolean not null default false;
comment on column {schema}.outbox_queues.limited is 'Whether claims must obey the queue''s row in outbox_limits.';

create table if not exists {schema}.outbox_limits (
  queue text primary key,
  max_in_flight bigint check (max_in_flight > 0),
  -- The rate limit is rate_count events per rate_seconds.
  rate_count bigint check (rate_count > 0),
  rate_seconds int check (rate_seconds > 0),
  -- When the token bucket is full again if nothing is claimed.
  bucket_full_at timestamptz not null default clock_timestamp()
) with (autovacuum_vacuum_threshold = 1000, autovacuum_vacuum_scale_factor = 0);
comment on table {schema}.outbox_limits is 'The max_in_flight and rate_limit settings of queues that have either.';

create table if not exists {schema}.outbox_schedules (
  name text primary key,
  created_at timestamptz not null default now(),
  -- Every tick up to this time has been enqueued or skipped. It equals created_at until the first tick.
  last_tick timestamptz not null default now(),
  -- The latest event that the schedule has enqueued.
  last_id uuid
) with (autovacuum_vacuum_threshold = 1000, autovacuum_vacuum_scale_factor = 0);
comment on table {schema}.outbox_schedules is 'The progress of each cron schedule. Its definition is in the configuration.';

-- The new tables get the owner and the privileges of outbox_claims, so that existing roles, such as one for backups, keep working.
do $outbox$
declare v_claims pg_catalog.pg_class; v_table text; v_grant record;
begin
  select * into v_claims from pg_catalog.pg_class where oid = (quote_ident({schema_literal}) || '.outbox_claims')::regclass;
  foreach v_table in array array['outbox_limits', 'outbox_schedules'] loop
    execute format('alter table %I.%I owner to %s', {schema_literal}, v_table, v_claims.relowner::regrole);
    for v_grant in select * from pg_catalog.aclexplode(v_claims.relacl) loop
      execute format('grant %s on %I.%I to %s', v_grant.privilege_type, {schema_literal}, v_table,
        case when v_grant.grantee = 0 then 'public' else v_grant.grantee::regrole::text end);
    end loop;
  end loop;
end $outbox$;

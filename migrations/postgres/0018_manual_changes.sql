-- Keeps per-key order when plain SQL changes the status, queue or key of a row. See "Manual changes" in docs/state-machine.md.
-- This migration may run again on a schema that was copied without its triggers.

alter table {schema}.outbox_queues add if not exists ordered boolean;
comment on column {schema}.outbox_queues.ordered is
  'Internal. Whether the queue was last claimed with ordering = "key". NULL: not claimed yet, which is treated as ordered.';

-- Only the holder of a queue's lock may change its blocks. The trigger does not take that lock, because an open transaction
-- would then stop the queue. It records the key here instead, for the next claim.
create table if not exists {schema}.outbox_changed_keys (
  queue text not null,
  aggregate_type text not null,
  aggregate_id text not null,
  seq bigint not null,
  changed_at timestamptz not null default clock_timestamp()
) with (autovacuum_vacuum_threshold = 1000, autovacuum_vacuum_scale_factor = 0);
create index if not exists outbox_changed on {schema}.outbox_changed_keys (queue, changed_at);
alter table {schema}.outbox_changed_keys replica identity full;
comment on table {schema}.outbox_changed_keys is 'Internal. Keys whose block must be rebuilt before they are claimed.';

-- The new table gets the owner and the privileges of outbox_claims, so that existing roles, such as one for backups, keep working.
do $outbox$
declare v_claims pg_catalog.pg_class; v_grant record;
begin
  select * into v_claims from pg_catalog.pg_class where oid = (quote_ident({schema_literal}) || '.outbox_claims')::regclass;
  execute format('alter table %I.outbox_changed_keys owner to %s', {schema_literal}, v_claims.relowner::regrole);
  for v_grant in select * from pg_catalog.aclexplode(v_claims.relacl) loop
    execute format('grant %s on %I.outbox_changed_keys to %s', v_grant.privilege_type, {schema_literal},
      case when v_grant.grantee = 0 then 'public' else v_grant.grantee::regrole::text end);
  end loop;
end $outbox$;

-- Both conditions are false for every update by a claim, settle, sweep or operator command. The triggers keep their names,
-- because older relays check for them.
drop trigger if exists outbox_put_back on {schema}.outbox_tasks;
create trigger outbox_put_back after update of status, failed_at on {schema}.outbox_tasks
  for each row when (((new.status in ('PENDING', 'PROCESSING')) <> (new.settled_at is null)
    or case old.status
      when 'PENDING' then new.settled_at is not null
      when 'PROCESSING' then case new.status
        when 'PUBLISHED' then new.updated_at = old.updated_at
        when 'PENDING' then new.claim_token is not null
        when 'FAILED' then new.claim_token is not null or new.failed_at is null end
      else new.status <> old.status or (new.failed_at is null) <> (old.failed_at is null) end)
    and pg_catalog.current_setting('outbox.in_transition', true) is distinct from 'on')
  execute function {schema}.outbox_on_update();
drop trigger if exists outbox_moved on {schema}.outbox_tasks;
create trigger outbox_moved after update of queue, aggregate_type, aggregate_id on {schema}.outbox_tasks
  for each row when ((new.queue, new.aggregate_type, new.aggregate_id) <> (old.queue, old.aggregate_type, old.aggregate_id)
    and pg_catalog.current_setting('outbox.in_transition', true) is distinct from 'on')
  execute function {schema}.outbox_on_update();
alter table {schema}.outbox_tasks enable always trigger outbox_put_back, enable always trigger outbox_moved;

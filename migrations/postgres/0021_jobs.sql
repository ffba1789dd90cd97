-- Background jobs. See "Jobs" in docs/state-machine.md.

alter table {schema}.outbox_queues add if not exists job_policy text;
comment on column {schema}.outbox_queues.job_policy is 'The settings of a job queue, as JSON. NULL for other queues.';

-- A running job has a claim of its own, whose seq_from and seq_to are the job's seq. These columns are NULL in other claims.
alter table {schema}.outbox_claims
  add if not exists job_id uuid,
  add if not exists worker text,
  add if not exists lease_ms bigint,
  add if not exists keep boolean, -- whether an ack keeps the row or deletes it
  add if not exists key_type text, -- the ordering key, if the job blocks one
  add if not exists key_id text;
create unique index if not exists outbox_running_key on {schema}.outbox_claims (queue, key_type, key_id)
  where key_id is not null;

create table if not exists {schema}.outbox_acked (
  queue text not null,
  job_type text,
  retry_count int not null,
  seconds float8 not null
) with (autovacuum_vacuum_threshold = 1000, autovacuum_vacuum_scale_factor = 0);
alter table {schema}.outbox_acked replica identity full;
comment on table {schema}.outbox_acked is 'Internal. Jobs acked with outbox_ack that no process has counted in its statistics yet.';

-- The new table gets the owner and the privileges of outbox_claims, so that existing roles, such as one for backups, keep working.
do $outbox$
declare v_claims pg_catalog.pg_class; v_grant record;
begin
  select * into v_claims from pg_catalog.pg_class where oid = (quote_ident({schema_literal}) || '.outbox_claims')::regclass;
  execute format('alter table %I.outbox_acked owner to %s', {schema_literal}, v_claims.relowner::regrole);
  for v_grant in select * from pg_catalog.aclexplode(v_claims.relacl) loop
    execute format('grant %s on %I.outbox_acked to %s', v_grant.privilege_type, {schema_literal},
      case when v_grant.grantee = 0 then 'public' else v_grant.grantee::regrole::text end);
  end loop;
end $outbox$;

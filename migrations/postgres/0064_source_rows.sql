-- Records each row that has been copied from a source. Only a record proves that the store has the row's event.

create table if not exists {schema}.outbox_source_rows (
  -- The name in outbox_sources.
  source text collate "C",
  -- These two identify the row in the source.
  seq bigint,
  inserted_us bigint,
  -- The row's event, or a copy that fan-out has made of it.
  event_id uuid,
  -- Whether that is a delivery to a customer's endpoint.
  is_delivery boolean not null default false,
  primary key (source, seq, inserted_us, event_id)
) with (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000);
create index if not exists outbox_source_rows_event on {schema}.outbox_source_rows (event_id);
comment on table {schema}.outbox_source_rows is
  'Internal. The events that each row of a source waits for. Back it up together with outbox_tasks.';

create table if not exists {schema}.outbox_source_fan_out (
  one boolean primary key default true check (one),
  -- The counter of seq before the first record. The copies of later events get their ids from the seq in the source.
  after_seq bigint not null,
  -- Whether a source was read into another store before, and this store has had no endpoint since.
  awaits_endpoints boolean not null
);
comment on table {schema}.outbox_source_fan_out is 'Internal. What fan-out must know about the sources. It has at most one row.';

-- The tables get the owner of outbox_tasks. Roles that can read that whole table, such as one for backups, can read them too.
-- The functions may have another owner, which must be able to write to them.
do $outbox$
declare v_tasks pg_catalog.pg_class; v_table text; v_grantee oid;
begin
  select * into v_tasks from pg_catalog.pg_class where oid = (quote_ident({schema_literal}) || '.outbox_tasks')::regclass;
  foreach v_table in array array['outbox_source_rows', 'outbox_source_fan_out'] loop
    execute format('alter table %I.%I owner to %s', {schema_literal}, v_table, v_tasks.relowner::regrole);
    for v_grantee in select grantee from pg_catalog.aclexplode(v_tasks.relacl) where privilege_type = 'SELECT' loop
      execute format('grant select on %I.%I to %s', {schema_literal}, v_table,
        case when v_grantee = 0 then 'public' else v_grantee::regrole::text end);
    end loop;
    for v_grantee in select proowner from pg_catalog.pg_proc
      where pronamespace = v_tasks.relnamespace and proname = 'outbox_claim_v1'
        and not pg_has_role(proowner, v_tasks.relowner, 'USAGE')
    loop
      execute format('grant select, insert, update, delete on %I.%I to %s', {schema_literal}, v_table, v_grantee::regrole);
    end loop;
  end loop;
end $outbox$;

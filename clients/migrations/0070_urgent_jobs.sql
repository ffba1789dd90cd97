-- A transaction cannot build an index concurrently, and a plain build blocks producers. A plain build is
-- therefore allowed only on a table that takes about as long to read as the functions take to install.
do $outbox$ begin
  if (select exists (select from pg_catalog.pg_index
  where indexrelid = to_regclass(quote_ident({schema_literal}) || '.outbox_urgent_jobs') and indisvalid)
) then return; end if;
  if pg_relation_size(to_regclass(quote_ident({schema_literal}) || '.outbox_tasks')) > 32 * 1024 * 1024 then
    raise exception using message = format('cannot migrate: building the index outbox_urgent_jobs in a transaction would block writes to '
      'outbox_tasks. Run `outbox migrate up`, or run these two statements separately, outside a transaction, and migrate again: '
      'drop index concurrently if exists %1$I.outbox_urgent_jobs; '
      'create index concurrently outbox_urgent_jobs on %1$I.outbox_tasks (queue, (-priority), seq) where settled_at is null and available_at is null and priority > 0 and aggregate_type = ''outbox-job'';', {schema_literal});
  end if;
  drop index if exists {schema}.outbox_urgent_jobs;
  create index outbox_urgent_jobs on {schema}.outbox_tasks (queue, (-priority), seq) where settled_at is null and available_at is null and priority > 0 and aggregate_type = 'outbox-job';
end $outbox$;

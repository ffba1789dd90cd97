-- A transaction cannot build an index concurrently, and a plain build blocks producers. A plain build is
-- therefore allowed only on a table that takes about as long to read as the functions take to install.
do $outbox$ begin
  if (select exists (select from pg_catalog.pg_index
  where indexrelid = to_regclass(quote_ident({schema_literal}) || '.outbox_failed_at') and indisvalid)
) then return; end if;
  if pg_relation_size(to_regclass(quote_ident({schema_literal}) || '.outbox_tasks')) > 32 * 1024 * 1024 then
    raise exception using message = format('cannot migrate: building the index outbox_failed_at in a transaction would block writes to '
      'outbox_tasks. Run `outbox migrate up`, or run these two statements separately, outside a transaction, and migrate again: '
      'drop index concurrently if exists %1$I.outbox_failed_at; '
      'create index concurrently outbox_failed_at on %1$I.outbox_tasks (queue, failed_at, seq) where failed_at > ''-infinity'';', {schema_literal});
  end if;
  drop index if exists {schema}.outbox_failed_at;
  create index outbox_failed_at on {schema}.outbox_tasks (queue, failed_at, seq) where failed_at > '-infinity';
end $outbox$;

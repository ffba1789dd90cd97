-- A transaction cannot build an index concurrently, and a plain build blocks producers. A plain build is
-- therefore allowed only on a table that takes about as long to read as the functions take to install.
do $outbox$ begin
  if ({is_valid}) then return; end if;
  if pg_relation_size(to_regclass(quote_ident({schema_literal}) || '.outbox_tasks')) > 32 * 1024 * 1024 then
    raise exception using message = format('cannot migrate: building the index {index} in a transaction would block writes to '
      'outbox_tasks. Run `outbox migrate up`, or run these two statements separately, outside a transaction, and migrate again: '
      'drop index concurrently if exists %1$I.{index}; '
      '{create_template}', {schema_literal});
  end if;
  drop index if exists {schema}.{index};
  {create}
end $outbox$;

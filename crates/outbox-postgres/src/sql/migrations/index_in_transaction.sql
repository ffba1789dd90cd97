-- A transaction cannot build an index concurrently, and a plain build blocks producers. A plain build is
-- therefore allowed only on a tiny table.
do $outbox$ begin
  if ({is_valid}) then return; end if;
  if pg_relation_size(to_regclass(quote_ident({schema_literal}) || '.outbox_tasks')) > 1024 * 1024 then
    raise exception 'building the index {index} in a transaction would block writes to outbox_tasks. Run its CREATE INDEX '
      'statement with CONCURRENTLY before this script, or use `outbox migrate up` instead';
  end if;
  drop index if exists {schema}.{index};
  {create}
end $outbox$;

-- Internal. Raises an error unless p_table is outbox_tasks or one of its partitions. The SECURITY DEFINER trigger functions call
-- this when they fire on a table of another name. A role with EXECUTE could otherwise attach them to its own table, and use the
-- owner's privileges there.
create or replace function {schema}.outbox_require_own_table(p_table oid) returns void language plpgsql stable
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  if pg_partition_root(p_table) is distinct from (quote_ident({schema_literal}) || '.outbox_tasks')::regclass then
    raise exception 'permission denied: this trigger function is only for outbox_tasks' using errcode = 'insufficient_privilege';
  end if;
end $outbox$;

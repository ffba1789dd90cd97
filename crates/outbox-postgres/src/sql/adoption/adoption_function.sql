#variable_conflict use_column
{version}
begin
  -- A role with EXECUTE could otherwise attach this function to its own table, and use the owner's privileges there.
  if coalesce(pg_partition_root(tg_relid), tg_relid) <> {source}::regclass then
    raise exception 'permission denied: this trigger function is only for %', {source} using errcode = 'insufficient_privilege';
  end if;
{forward}
  return null;
end

-- An interrupted build leaves an invalid index behind. A concurrent drop cannot have a condition, so the index is
-- renamed first. The schema counts as behind until the index is valid.
do $outbox$ begin
  if not ({is_valid}) then
    alter index if exists {schema}.{index} rename to {index}_invalid;
  end if;
end $outbox$;
drop index concurrently if exists {schema}.{index}_invalid;
{create}

-- Records the migration only if the index is valid, because by default psql continues after a failed build.
do $outbox$ begin
  if ({is_valid}) then
    {record}
  end if;
end $outbox$;

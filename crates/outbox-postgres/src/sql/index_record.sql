-- Conditional, because psql continues after a failed build by default.
do $outbox$ begin
  if ({is_valid}) then
    {record}
  end if;
end $outbox$;

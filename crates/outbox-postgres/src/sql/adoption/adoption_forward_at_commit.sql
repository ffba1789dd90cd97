declare outbox_location tid := new.ctid; outbox_is_pending boolean;
begin
  -- `new` is the row as it was inserted. Read it by location, because an index would make SERIALIZABLE writers conflict.
  select ({pending}) into outbox_is_pending from {table} where {is_new_row};
  if not found then
    -- The transaction has updated or deleted the row since. currtid2 follows the updates to its latest version.
    outbox_location := currtid2(tg_relid::regclass::text, outbox_location);
    select ({pending}) into outbox_is_pending from {table} where {is_new_row};
  end if;
  if outbox_is_pending then
{forward}
  end if;
end;

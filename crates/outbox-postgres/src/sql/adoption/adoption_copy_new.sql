{insert}
on conflict do nothing;
-- Reading the outbox would make SERIALIZABLE writers conflict, so do it only if the id is taken.
if not found then
{insert_with_ids};
end if;

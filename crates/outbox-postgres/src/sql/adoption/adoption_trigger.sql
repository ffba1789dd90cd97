-- Dropping a trigger also waits for readers, so keep one that is in place.
if exists (
    select from pg_trigger
    where tgrelid = {source}::regclass and tgname = 'outbox_adopt' and tgfoid = {function}::regproc and tginitdeferred = {is_deferred}) then
  alter table {table} enable trigger outbox_adopt;
else
  if exists (select from pg_trigger where tgrelid = {source}::regclass and tgname = 'outbox_adopt') then
    drop trigger outbox_adopt on {table};
  end if;
  create {kind} outbox_adopt after insert on {table} {timing} for each row execute function {function_name}();
end if;

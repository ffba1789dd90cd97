-- Renumbers an event that may have been overtaken since its insert. The deferred trigger outbox_at_commit calls this function for each
-- new row except jobs without a key, in the order of the inserts. order/README.md has the protocol.
create or replace function {schema}.outbox_at_commit() returns trigger language plpgsql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  if current_setting('outbox.overtakes_seen', true) = {schema}.outbox_overtakes_v1()
    or current_setting('outbox.keeps_seq', true) = 'on'
  then
    return null;
  end if;
  if tg_relid <> $outbox_name${schema}.outbox_tasks$outbox_name$::regclass then
    perform {schema}.outbox_require_own_table(tg_relid);
  end if;
  perform {schema}.outbox_renumber_v1(tg_relid, new.ctid, new.id, new.seq);
  return null;
end $outbox$;

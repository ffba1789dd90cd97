-- Gives an inserting transaction its id before any of its rows is assigned a seq. Every seq that a claim sees as assigned
-- therefore belongs to a transaction with a lower id than the one that the claim obtains afterwards. The relays' scan cursors
-- rely on this to track the open transactions that may still commit events.
--
-- This is the function of the statement trigger outbox_xid_first on outbox_tasks. The trigger's WHEN condition already obtains
-- the id and is never true, so PostgreSQL does not have to call the function.
create or replace function {schema}.outbox_xid_first() returns trigger language plpgsql
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  perform pg_current_xact_id();
  return null;
end $outbox$;

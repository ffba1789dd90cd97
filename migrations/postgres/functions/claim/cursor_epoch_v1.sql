-- Returns a value that changes whenever the scan cursors of relays and workers become invalid. They compare it with the value of
-- their previous claim, because behind a pooler they may not see a disconnect.
--
-- - A crash can roll back unflushed commits, and the old cursor would skip the affected rows. The server's start time does not
--   change if only one backend crashes, but the position at which the last recovery ended does.
-- - TRUNCATE changes the table's file node, and may have restarted the sequence.
--
-- The names are qualified, because a SET clause for the search path would cost time in every claim.
create or replace function {schema}.outbox_cursor_epoch_v1() returns text language plpgsql
as $outbox$
declare v_recovered_to pg_catalog.pg_lsn;
begin
  begin
    v_recovered_to := pg_catalog.pg_last_wal_replay_lsn();
  -- Some hosted servers, such as Amazon Aurora, reject the functions for WAL positions.
  exception when others then null;
  end;
  return pg_catalog.format('%s %s %s', pg_catalog.date_part('epoch', pg_catalog.pg_postmaster_start_time())::numeric, v_recovered_to,
    pg_catalog.pg_relation_filenode(pg_catalog.to_regclass(pg_catalog.format('%I.outbox_tasks', {schema_literal}))));
end $outbox$;

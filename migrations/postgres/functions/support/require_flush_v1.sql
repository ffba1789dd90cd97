-- Makes this transaction's commit wait for the flush, even if an earlier function or the role has turned synchronous_commit off.
-- Any other configured level is kept, because each of them includes the local flush. The commit waits only if the transaction has
-- written WAL.
--
-- The functions that lease jobs, read them and renew their leases call this, because a worker relies on its lease after a crash.
create or replace function {schema}.outbox_require_flush_v1() returns void language plpgsql
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  -- NULL restores the session's default.
  if set_config('synchronous_commit', null, true) = 'off' then
    perform set_config('synchronous_commit', 'on', true);
  end if;
end $outbox$;

-- Cancels a waiting job in the caller's transaction, and returns whether there was one. Applications call this function:
--
--   select outbox_cancel_job('0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90');
--
-- It runs with the caller's privileges. outbox_on_update sets the other columns and frees the key, without the queue lock.
create or replace function {schema}.outbox_cancel_job(id uuid) returns boolean language plpgsql
  set search_path = pg_catalog, pg_temp set enable_seqscan = off set jit = off
as $outbox$
begin
  update {schema}.outbox_tasks t set status = 'FAILED', receipt = 'cancelled'
  where t.id = outbox_cancel_job.id and status = 'PENDING';
  return found;
end $outbox$;

-- Compatibility only: current relays do not call this function.
--
-- Locks the queues of the dead letters that p_ids and p_queue select, where NULL matches all. The functions of release b04bd5a
-- called this before they retried or discarded dead letters. See outbox_lock_events_v1.
create or replace function {schema}.outbox_lock_failed_v1(p_ids uuid[], p_queue text) returns void language sql
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_lock_events_v1(array(select failed_id from {schema}.outbox_failed_v1(p_ids, p_queue, 0, null)), null);
$outbox$;

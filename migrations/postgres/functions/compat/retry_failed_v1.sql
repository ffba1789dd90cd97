-- Compatibility only: current relays do not call this function.
--
-- Retries dead letters for release b04bd5a by making them PENDING again, and returns their number. p_ids and p_queue select the
-- dead letters, and NULL matches all. Later releases use outbox_change_events_v1.
create or replace function {schema}.outbox_retry_failed_v1(p_ids uuid[], p_queue text) returns bigint language sql
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_change_events_v1(
    'retry', array(select failed_id from {schema}.outbox_failed_v1(p_ids, p_queue, 0, null)), null, null);
$outbox$;

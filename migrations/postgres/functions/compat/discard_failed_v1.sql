-- Compatibility only: current relays do not call this function.
--
-- Discards dead letters for release b04bd5a, and returns their number. p_ids and p_queue select the dead letters, and NULL
-- matches all. The rows stay FAILED, but no longer count as dead letters or block their keys. p_receipt is stored as their
-- receipt. Later releases use outbox_change_events_v1.
create or replace function {schema}.outbox_discard_failed_v1(p_ids uuid[], p_queue text, p_receipt text) returns bigint
  language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
declare v_discarded_count bigint;
begin
  p_ids := array(select failed_id from {schema}.outbox_failed_v1(p_ids, p_queue, 0, null));
  v_discarded_count := {schema}.outbox_change_events_v1('discard', p_ids, null, null);
  if p_receipt is distinct from 'discarded' then
    update {schema}.outbox_tasks set receipt = p_receipt
    where id = any(p_ids) and status = 'FAILED' and failed_at is null and settled_at = now();
  end if;
  return v_discarded_count;
end $outbox$;

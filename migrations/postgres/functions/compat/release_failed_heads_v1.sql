-- Compatibility only: current relays do not call this function.
--
-- Unblocks the keys whose blocking event is a dead letter, and returns their number. This is needed after a queue's on_failed
-- setting changes from "block" to "skip". Current relays do it in outbox_recover_orphans_v2.
create or replace function {schema}.outbox_release_failed_heads_v1(p_queue text) returns bigint language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
declare v_unblocked_count bigint;
begin
  perform from {schema}.outbox_queues where queue = p_queue for update;
  update {schema}.outbox_blocked_keys b set released = true
  where queue = p_queue and not released
    and exists (select from {schema}.outbox_tasks t
      where t.queue = p_queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
        and t.seq = b.hold_after and failed_at is not null);
  get diagnostics v_unblocked_count = row_count;
  return v_unblocked_count;
end $outbox$;

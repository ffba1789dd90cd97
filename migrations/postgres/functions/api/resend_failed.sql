-- Queues the dead letters of a customer's endpoint again, and returns their number. Applications call this function:
--
--   select outbox_resend_failed('acme', 'ep1');
--
-- The conditions and privileges are those of outbox_resend_delivery. The index outbox_failed finds the rows.
create or replace function {schema}.outbox_resend_failed(tenant text, endpoint_id text) returns bigint
  language plpgsql security definer
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
declare v_queue text := {schema}.outbox_begin_resend_v1(tenant, endpoint_id); v_resent_count bigint;
begin
  update {schema}.outbox_tasks set status = 'PENDING'
  where queue = v_queue and aggregate_type = 'endpoint:' || endpoint_id and failed_at is not null
    and headers ->> 'x-outbox-tenant' = tenant;
  get diagnostics v_resent_count = row_count;
  return v_resent_count;
end $outbox$;

-- Queues a delivered or failed delivery to a customer's endpoint again. Applications call this function:
--
--   select outbox_resend_delivery('acme', 'ep1', 'd5d3db9f-8003-8a48-ab3d-f943630d8521');
--
-- Returns false and changes nothing unless the endpoint is enabled, and both it and the delivery belong to the tenant. It runs as
-- the owner, so the caller needs no privileges on outbox_tasks. See outbox_begin_resend_v1.
create or replace function {schema}.outbox_resend_delivery(tenant text, endpoint_id text, delivery_id uuid) returns boolean
  language plpgsql security definer
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
declare v_queue text := {schema}.outbox_begin_resend_v1(tenant, endpoint_id);
begin
  update {schema}.outbox_tasks set status = 'PENDING'
  where id = delivery_id and (status = 'PUBLISHED' or failed_at is not null)
    -- The headers of an application's own event may not be readable as text.
    and case when queue = v_queue and aggregate_type = 'endpoint:' || endpoint_id then headers ->> 'x-outbox-tenant' = tenant end;
  return found;
end $outbox$;

-- Internal. Checks that the calling role may resend deliveries, and returns the queue of the tenant's endpoint. Returns NULL if
-- the tenant has no such endpoint or it is disabled, because a resent delivery would then only become a dead letter.
--
-- outbox_resend_delivery and outbox_resend_failed call this, and then set the status of the deliveries with a plain UPDATE. The
-- trigger function outbox_on_update completes that change and wakes the relays. Unlike outbox_change_events_v1, it does not lock the
-- queue, so an application's open transaction cannot stop the deliveries to other customers.
create or replace function {schema}.outbox_begin_resend_v1(p_tenant text, p_endpoint_id text) returns text language plpgsql
  set search_path = pg_catalog, pg_temp
as $outbox$
declare
  -- current_user is the owner here. The caller is the role chosen with SET ROLE, or else the one that logged in.
  v_caller name := coalesce(nullif(current_setting('role'), 'none'), session_user);
begin
  -- EXECUTE alone proves nothing, because read-only roles have it.
  if not has_any_column_privilege(v_caller, quote_ident({schema_literal}) || '.outbox_endpoints', 'UPDATE') then
    raise exception 'permission denied: the role % needs UPDATE on outbox_endpoints to resend deliveries', quote_ident(v_caller)
      using errcode = 'insufficient_privilege';
  end if;
  -- Any role can change this setting, which turns the trigger off.
  perform set_config('outbox.in_transition', '', true);
  return (select queue from {schema}.outbox_endpoints where id = p_endpoint_id and tenant = p_tenant and disabled_at is null);
end $outbox$;

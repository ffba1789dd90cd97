-- Returns whether the endpoints may have been lost with an earlier store. That ends once a caller has seen an endpoint.
create or replace function {schema}.outbox_source_awaits_endpoints_v1(p_has_endpoints boolean)
  returns boolean language plpgsql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  if not exists (select from {schema}.outbox_source_fan_out where awaits_endpoints) then return false; end if;
  if p_has_endpoints then
    update {schema}.outbox_source_fan_out set awaits_endpoints = false where awaits_endpoints;
  end if;
  return not p_has_endpoints;
end $outbox$;

-- Returns whether a row came from the source's tenant p_tenant. Its name starts the aggregate id, but in a delivery it follows a type
-- that can contain slashes. The function has no settings, so that the planner can inline it.
create or replace function {schema}.outbox_is_of_tenant_v1(p_id uuid, p_key_type text, p_key_id text, p_tenant text)
  returns boolean language sql stable
as $outbox$
  select case
    when not starts_with(p_key_type, 'endpoint:') then starts_with(p_key_id, p_tenant || '/')
    when strpos(p_key_id, '/' || p_tenant || '/') = 0 then false
    else ({schema}.outbox_delivery_tenant_v1(p_id) = p_tenant) is true end;
$outbox$;

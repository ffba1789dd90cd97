-- Deletes a tenant's row in outbox_sources, and the records of its rows. `outbox forget` calls this once the tenant's database is
-- gone. Returns false and changes nothing unless the row still has the token p_token.
create or replace function {schema}.outbox_forget_tenant_v1(p_name text, p_token bigint)
  returns boolean language plpgsql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  delete from {schema}.outbox_sources where name = p_name and token = p_token;
  if not found then return false; end if;
  delete from {schema}.outbox_source_rows where source = p_name;
  return true;
end $outbox$;

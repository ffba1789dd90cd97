-- Returns the source's tenant of a delivery, if it has one. A role that can search may lack SELECT on the headers.
-- Fan-out writes them without spaces, so a search of their text is exact, and cannot fail as parsing them could.
create or replace function {schema}.outbox_delivery_tenant_v1(p_id uuid)
  returns text language plpgsql stable security definer
  set search_path = pg_catalog, pg_temp set enable_seqscan = off set jit = off
as $outbox$
begin
  perform {schema}.outbox_require_privilege('SELECT');
  return (select substring(headers::text from '"x-outbox-source":"([^"]+)"') from {schema}.outbox_tasks where id = p_id);
end $outbox$;

-- Lists the endpoints that are paused now. It runs as the owner, so that its caller needs no privilege on paused_until.
create or replace function {schema}.outbox_endpoint_pauses_v1() returns table (id text, paused_until timestamptz)
  language plpgsql stable security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
declare
  v_caller name := coalesce(nullif(current_setting('role'), 'none'), session_user);
  v_endpoints regclass := quote_ident({schema_literal}) || '.outbox_endpoints';
begin
  if not (has_column_privilege(v_caller, v_endpoints, 'id', 'SELECT')
      and has_column_privilege(v_caller, v_endpoints, 'failing_since', 'SELECT')) then
    raise exception 'permission denied for table outbox_endpoints' using errcode = 'insufficient_privilege';
  end if;
  -- An error would break `outbox status` for an operator whose role has no policy on this table.
  if not {schema}.outbox_has_all_rows(v_caller, v_endpoints, 'SELECT') then return; end if;
  return query select e.id, e.paused_until from {schema}.outbox_endpoints e where failing_since is not null and e.paused_until > now();
end $outbox$;

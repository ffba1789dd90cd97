-- Internal. Raises an error unless the calling role has the privilege p_privilege on outbox_tasks. SECURITY DEFINER functions call
-- this first, such as those that keep the audit log, the attempts and the relay heartbeats. EXECUTE alone proves nothing: read-only
-- roles have it, and default privileges may give it to every role. Reading therefore requires SELECT on outbox_tasks, and writing
-- requires UPDATE.
create or replace function {schema}.outbox_require_privilege(p_privilege text) returns void language plpgsql stable
  set search_path = pg_catalog, pg_temp
as $outbox$
declare
  -- current_user is the owner here. The caller is the role chosen with SET ROLE, or else the one that logged in.
  v_caller name := coalesce(nullif(current_setting('role'), 'none'), session_user);
begin
  -- One column is checked, so that column grants which hide the payload count too.
  if not has_column_privilege(v_caller, quote_ident({schema_literal}) || '.outbox_tasks', 'last_error', p_privilege) then
    raise exception 'permission denied: the role % needs % on outbox_tasks', quote_ident(v_caller), p_privilege
      using errcode = 'insufficient_privilege';
  end if;
end $outbox$;

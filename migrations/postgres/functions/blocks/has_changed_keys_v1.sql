-- Returns whether outbox_changed_keys has entries for the queue from p_since on. These are keys that plain SQL has
-- changed and that no claim has processed yet. Claims, sweeps and the search for held events call this function.
--
-- Claims pass the time at which their scan of due rows starts, and so skip the dead index entries of earlier changes. The
-- function runs as the owner, because the documented roles have no privileges on the table.
create or replace function {schema}.outbox_has_changed_keys_v1(p_queue text, p_since timestamptz) returns boolean
  language plpgsql stable security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
declare v_caller name; v_table regclass;
begin
  perform from {schema}.outbox_changed_keys where queue = p_queue and changed_at >= p_since order by changed_at limit 1;
  if not found then return false; end if;

  -- Checking the caller only now costs most claims nothing. An error would reveal the result, so return false.
  -- That would break a claim's order, so access to only some events and claims is enough.
  v_caller := coalesce(nullif(current_setting('role'), 'none'), session_user);
  foreach v_table in array array[format('%I.outbox_tasks', {schema_literal}), format('%I.outbox_claims', {schema_literal})] loop
    if not has_any_column_privilege(v_caller, v_table, 'SELECT') then return false; end if;
    continue when {schema}.outbox_has_all_rows(v_caller, v_table, 'SELECT');
    perform from pg_policy, unnest(polroles) grantee
    where polrelid = v_table and polpermissive and polcmd in ('*', 'r') and (grantee = 0 or pg_has_role(v_caller, grantee, 'USAGE'));
    if not found then return false; end if;
  end loop;
  return true;
end $outbox$;

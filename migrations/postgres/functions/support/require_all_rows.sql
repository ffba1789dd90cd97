-- Internal. Raises an error unless outbox_has_all_rows is true. Its callers set the search_path.
create or replace function {schema}.outbox_require_all_rows(p_role name, p_table regclass, p_privilege text)
  returns void language plpgsql stable
as $outbox$
begin
  if not {schema}.outbox_has_all_rows(p_role, p_table, p_privilege) then
    raise exception using errcode = 'insufficient_privilege', message = format(
      'permission denied: the role %I needs %s on all rows of %s, but row-level security limits it (policies: %s). Give it '
      'BYPASSRLS, or a policy with USING (true) and no restrictive policy', p_role, p_privilege, p_table,
      {schema}.outbox_policy_names(p_role, p_table));
  end if;
end $outbox$;

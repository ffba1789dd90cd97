-- Internal. Lists the policies of p_table that apply to p_role, for error messages. Its callers set the search_path.
create or replace function {schema}.outbox_policy_names(p_role name, p_table regclass) returns text language sql stable
as $outbox$
  select coalesce(string_agg(quote_ident(polname), ', ' order by polname), 'none') from pg_policy
  where polrelid = p_table
    and (polroles = '{0}' or exists (select from unnest(polroles) grantee where pg_has_role(p_role, grantee, 'USAGE')));
$outbox$;

-- Returns the page that shows the result of a form, or NULL if none is recorded.
create or replace function {schema}.outbox_form_result_v1(p_id uuid)
  returns text language sql stable security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('SELECT');
  select result from {schema}.outbox_forms where id = p_id;
$outbox$;

-- Records the page that shows the result of a form. A NULL p_result removes the form's id, so that it can be claimed again.
create or replace function {schema}.outbox_finish_form_v1(p_id uuid, p_result text)
  returns void language sql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('UPDATE');
  delete from {schema}.outbox_forms where id = p_id and p_result is null;
  update {schema}.outbox_forms set result = p_result where id = p_id;
$outbox$;

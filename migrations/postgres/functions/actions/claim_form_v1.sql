-- Records the id of a form that the web console is about to carry out. Returns false if it is already recorded.
create or replace function {schema}.outbox_claim_form_v1(p_id uuid)
  returns boolean language plpgsql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  insert into {schema}.outbox_forms (id) values (p_id) on conflict do nothing;
  return found;
end $outbox$;

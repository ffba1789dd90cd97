-- Notes that somebody does something by hand; returns its number.
create or replace function {schema}.outbox_begin_action_v1(p_who text, p_what text, p_filter text) returns bigint
  language sql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('UPDATE');
  insert into {schema}.outbox_actions (who, what, filter) values (p_who, p_what, p_filter) returning no;
$outbox$;

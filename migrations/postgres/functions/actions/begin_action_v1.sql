-- Adds an entry to the audit log, and returns its number. p_who is the operator, p_what is the kind of action, and p_filter
-- describes what it applies to. Operator commands and the web console call this for actions without a stored selection of events,
-- such as pausing a queue. Bulk actions use outbox_open_action_v1.
create or replace function {schema}.outbox_begin_action_v1(p_who text, p_what text, p_filter text) returns bigint
  language sql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('UPDATE');
  insert into {schema}.outbox_actions (who, what, filter) values (p_who, p_what, p_filter) returning no;
$outbox$;

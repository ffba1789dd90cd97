-- Returns the events that an unfinished bulk action has yet to change, in the order in which it will change them. `target` is the
-- queue to move the event to, if any. Operator commands call this function.
create or replace function {schema}.outbox_selected_events_v1(p_action bigint) returns table (id uuid, target text)
  language sql stable security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
  select {schema}.outbox_require_privilege('SELECT');
  select {schema}.outbox_recorded_id_v1(s.id, s.action, s.max_seq, s.max_created_at), s.target
  from {schema}.outbox_action_selection s where s.action = p_action order by s.ordinal;
$outbox$;

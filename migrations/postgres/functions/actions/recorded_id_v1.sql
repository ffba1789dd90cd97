-- Internal. Returns the id under which a row of outbox_action_events or outbox_action_selection finds its event. If that event
-- was deleted and a new event has its id, the result is a placeholder that no event has. The functions that read those tables
-- call this with the row's columns.
--
-- An event is new if its seq is above p_max_seq, or its created_at is after p_max_created_at. Rows written before migration 30
-- have no max_created_at, so the time of the action p_action is used instead.
create or replace function {schema}.outbox_recorded_id_v1(p_id uuid, p_action bigint, p_max_seq bigint, p_max_created_at timestamptz)
  returns uuid language plpgsql stable
  set search_path = pg_catalog, pg_temp set plan_cache_mode = force_generic_plan set enable_seqscan = off set jit = off
as $outbox$
begin
  return coalesce((
    select (repeat('f', 16) || lpad(to_hex(seq), 16, '0'))::uuid from {schema}.outbox_tasks
    where id = p_id
      and (seq > p_max_seq or created_at > coalesce(p_max_created_at, (select at from {schema}.outbox_actions where no = p_action)))),
    p_id);
end $outbox$;

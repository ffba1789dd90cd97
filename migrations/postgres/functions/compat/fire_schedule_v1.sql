-- Compatibility only: current relays do not call this function.
--
-- Advances the schedule p_name to p_tick and enqueues its event, which gets the id p_id. Processes of release 722e7b8 call this
-- when a tick is due. Returns NULL if another process has already reached that tick or the trigger outbox_on_last_tick rejects it,
-- and otherwise whether the event was enqueued. The event is skipped if p_id is NULL, or if p_skip_overlap is true and the
-- schedule's previous event is unsettled.
create or replace function {schema}.outbox_fire_schedule_v1(
    p_name text, p_tick timestamptz, p_skip_overlap boolean, p_id uuid, p_queue text, p_type text, p_payload json, p_headers json)
  returns boolean language plpgsql security definer
  set search_path = pg_catalog, pg_temp set enable_seqscan = off set jit = off
as $outbox$
declare v_last_id uuid;
begin
  perform {schema}.outbox_require_privilege('UPDATE'), {schema}.outbox_require_privilege('INSERT');
  -- The row stays locked until the commit, so the events of a schedule are committed in the order of their ticks.
  update {schema}.outbox_schedules set last_tick = p_tick where name = p_name and last_tick < p_tick
  returning last_id into v_last_id;
  if not found then return null; end if;
  if p_id is null
      or p_skip_overlap and (select settled_at is null from {schema}.outbox_tasks where id = v_last_id) is true then
    return false;
  end if;
  insert into {schema}.outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, payload, headers)
  values (p_id, p_queue, 'outbox-schedule', p_name, p_type, p_payload, p_headers) on conflict do nothing;
  update {schema}.outbox_schedules set last_id = p_id where name = p_name;
  return true;
end $outbox$;

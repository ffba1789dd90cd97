-- Writes the schedule p_name if it still has the revision p_revision, and returns whether it did. A NULL p_definition keeps the
-- stored one. Unless p_id is NULL, the function also enqueues an event with that id, and records it as a run. The id of a tick is a hash,
-- so it gets the database's offset.
create or replace function {schema}.outbox_save_schedule_v1(
    p_name text, p_revision bigint, p_created_at timestamptz, p_last_tick timestamptz, p_checked_until timestamptz,
    p_paused_at timestamptz, p_state text, p_definition text,
    p_id uuid, p_scheduled_at timestamptz, p_is_manual boolean, p_queue text, p_type text, p_payload json, p_headers json,
    p_max_retries int)
  returns boolean language plpgsql security definer
  set search_path = pg_catalog, pg_temp set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  if not p_is_manual then p_id := {schema}.outbox_add_id_offset_v1(p_id); end if;
  -- The row stays locked until the commit, so the events of a schedule are committed in the order of their ticks.
  update {schema}.outbox_schedules set revision = revision + 1, created_at = p_created_at, last_tick = p_last_tick,
    checked_until = p_checked_until, paused_at = p_paused_at, state = p_state, last_id = coalesce(p_id, last_id)
  where name = p_name and revision = p_revision;
  if not found or p_definition is null and p_id is null then return found; end if;

  perform {schema}.outbox_require_privilege('INSERT');
  if p_definition is not null then
    insert into {schema}.outbox_schedule_definitions (name, definition) values (p_name, p_definition)
    on conflict (name) do update set definition = excluded.definition;
  end if;
  if p_id is null then return true; end if;

  insert into {schema}.outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, payload, headers, max_retries)
  values (p_id, p_queue, 'outbox-schedule', p_name, p_type, p_payload, p_headers, p_max_retries) on conflict do nothing;
  insert into {schema}.outbox_schedule_runs (name, scheduled_at, id, is_manual) values (p_name, p_scheduled_at, p_id, p_is_manual)
  on conflict do nothing;

  -- Keep the runs of the last hour, the latest 100, and the latest one that has completed.
  delete from {schema}.outbox_schedule_runs
  where name = p_name and scheduled_at < now() - interval '1 hour' and enqueued_at < now() - interval '1 hour'
    and scheduled_at < (
      select scheduled_at from {schema}.outbox_schedule_runs where name = p_name order by scheduled_at desc offset 99 limit 1)
    and scheduled_at is distinct from (
      select max(scheduled_at) from {schema}.outbox_schedule_runs
      where name = p_name and status = 'PUBLISHED');
  return true;
end $outbox$;

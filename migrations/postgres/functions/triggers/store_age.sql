-- Maintains outbox_ages, for the triggers outbox_store_age, outbox_delete_age and outbox_clear_ages. It runs with the
-- owner's privileges, because relays need none for that table.
create or replace function {schema}.outbox_store_age() returns trigger language plpgsql security definer
  set search_path = pg_catalog, pg_temp set plan_cache_mode = force_generic_plan set enable_seqscan = off set jit = off
as $outbox$
declare v_kind text;
begin
  if tg_table_schema <> {schema_literal} or tg_table_name <> 'outbox_tasks' then
    perform {schema}.outbox_require_own_table(tg_relid);
  end if;
  if tg_op = 'TRUNCATE' then
    delete from {schema}.outbox_ages where true; -- The extension safeupdate requires a condition.
    return null;
  elsif tg_op = 'DELETE' or new.status in ('PUBLISHED', 'FAILED') or new.queue <> old.queue
      -- A PENDING row with a settled_at is being rescheduled.
      or coalesce(old.settled_at, new.settled_at) is not null then
    delete from {schema}.outbox_ages where seq = old.seq;
    return null;
  end if;

  if new.retry_count > old.retry_count or new.lost_count > old.lost_count then
    v_kind := 'failed';
  elsif new.last_error = 'snoozed by the worker' and old.held_since is null and new.held_since is not null then
    v_kind := 'snoozed';
  elsif new.retry_count = 0 and new.lost_count = 0 and (old.lost_count > 0 or new.last_error is null) then
    -- A job that snoozes itself resets its lost leases, and plain SQL can reset everything.
    delete from {schema}.outbox_ages where seq = new.seq and kind = 'failed';
  end if;
  if v_kind is not null then
    insert into {schema}.outbox_ages (seq, id, kind, queue) values (new.seq, new.id, v_kind, new.queue)
    on conflict (seq, id, kind) do update set last_at = now();
  end if;
  update {schema}.outbox_ages set is_current = not is_current
  where seq = new.seq and is_current <> {schema}.outbox_is_current_age_v1(kind, new.last_error, new.held_since, new.lost_count);
  return null;
end $outbox$;

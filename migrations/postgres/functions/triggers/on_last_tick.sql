-- Guards a change of outbox_schedules.last_tick by plain SQL, which does not set the revision.
-- The trigger outbox_on_last_tick calls this function.
create or replace function {schema}.outbox_on_last_tick() returns trigger language plpgsql
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  -- Skip an update that advances a paused schedule, or one that a process is running, or that sets a time which a process has
  -- already checked.
  if new.last_tick > old.last_tick and new.last_tick <= clock_timestamp() and (
      old.paused_at is not null or old.checked_until >= least(new.last_tick, clock_timestamp() - interval '30 seconds')) then
    return null;
  end if;
  new.revision := old.revision + 1;
  new.checked_until := null;
  return new;
end $outbox$;

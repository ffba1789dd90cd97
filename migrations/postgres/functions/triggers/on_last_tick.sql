-- Guards a change of outbox_schedules.last_tick by a process of release 722e7b8 or by plain SQL, which do not set the revision.
-- The trigger outbox_on_last_tick calls this function.
create or replace function {schema}.outbox_on_last_tick() returns trigger language plpgsql
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  -- Such a process may have an outdated definition. It cannot fire while the schedule is paused or a newer process runs it, nor
  -- for a time that a newer process has checked. It treats the skipped update as a tick that another process has fired.
  if new.last_tick > old.last_tick and new.last_tick <= clock_timestamp() and (
      old.paused_at is not null or old.checked_until >= least(new.last_tick, clock_timestamp() - interval '30 seconds')) then
    return null;
  end if;
  new.revision := old.revision + 1;
  new.checked_until := null;
  return new;
end $outbox$;

-- Deletes the attempts and snoozes of a deleted event, and records its result if it is the run of a schedule. The trigger
-- outbox_on_delete calls this for rows of outbox_tasks that have a last_error or belong to a schedule. It runs with the owner's
-- privileges, because relays need none for those tables.
create or replace function {schema}.outbox_on_delete() returns trigger language plpgsql security definer
  set search_path = pg_catalog, pg_temp set enable_seqscan = off
as $outbox$
begin
  if tg_table_schema <> {schema_literal} or tg_table_name <> 'outbox_tasks' then
    perform {schema}.outbox_require_own_table(tg_relid);
  end if;
  delete from {schema}.outbox_tries where seq = old.seq;
  delete from {schema}.outbox_snoozes where seq = old.seq;
  if old.aggregate_type = 'outbox-schedule' and old.status <> 'PENDING' then
    -- An event in flight is deleted when it succeeds. A locked run is being updated or deleted already.
    update {schema}.outbox_schedule_runs
    set status = replace(old.status::text, 'PROCESSING', 'PUBLISHED'), settled_at = coalesce(old.settled_at, now()),
      failed_at = old.failed_at, retry_count = old.retry_count
    where ctid = any(array(
      select ctid from {schema}.outbox_schedule_runs where name = old.aggregate_id and status <> 'PUBLISHED' and id = old.id
      for update skip locked));
  end if;
  return null;
end $outbox$;

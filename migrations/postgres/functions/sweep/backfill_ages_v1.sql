-- Internal. Adds the failures and snoozes of the rows p_ids to outbox_ages, if they are older than that table.
-- Migrations must not scan outbox_tasks, so outbox_recover_orphans_v2 calls this for the rows that it reads anyway.
create or replace function {schema}.outbox_backfill_ages_v1(p_ids uuid[]) returns void language plpgsql security definer
  set search_path = pg_catalog, pg_temp set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
declare v_migrated_at timestamptz;
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  select applied_at into v_migrated_at from {schema}.outbox_migrations where name = '0056_ages';
  with missing as materialized (
    select t.id, history.* from {schema}.outbox_tasks t, lateral (
      -- The history can also have the attempts before an operator's retry, so only the latest ones count.
      select 'failed' as kind, least(min(at), updated_at) as first_at, coalesce(max(at), updated_at) as last_at
      from (select at from (select at from {schema}.outbox_tries where seq = t.seq offset 0) attempts
        where at >= created_at order by at desc limit greatest(retry_count, 0)) latest
      having (retry_count > 0 or lost_count > 0) and last_error is not null -- A rescheduled job has no age.
      union all
      select 'snoozed', first_at, last_at
      from {schema}.outbox_snoozes where seq = t.seq and last_error = 'snoozed by the worker') history
    where t.id = any(p_ids) and created_at < v_migrated_at and isfinite(updated_at) and first_at < least(v_migrated_at, (
      select first_at from {schema}.outbox_ages where seq = t.seq and id = t.id and kind = history.kind)))
  -- Every writer of an entry locks its row first. A locked row is left for the next search, and so is a running
  -- one, whose ack must not wait.
  insert into {schema}.outbox_ages (seq, id, kind, queue, first_at, last_at, is_current)
  select seq, id, kind, queue, first_at, last_at, {schema}.outbox_is_current_age_v1(kind, last_error, held_since, lost_count)
  from missing, lateral (
    select seq, queue, last_error, held_since, lost_count from {schema}.outbox_tasks
    where id = missing.id and status = 'PENDING' for no key update skip locked) t
  on conflict (seq, id, kind) do update set first_at = excluded.first_at;
end $outbox$;

-- Internal. Adds the failures and snoozes of the rows p_ids to outbox_ages, if they are older than that table.
-- Migrations must not scan outbox_tasks, so outbox_recover_orphans_v2 calls this for the rows that it reads anyway.
create or replace function {schema}.outbox_backfill_ages_v1(p_ids uuid[]) returns void language plpgsql security definer
  set search_path = pg_catalog, pg_temp set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
declare v_migrated_at timestamptz; v_age record;
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  select applied_at into v_migrated_at from {schema}.outbox_migrations where name = '0056_ages';
  for v_age in
    select t.id, history.* from {schema}.outbox_tasks t, lateral (
      -- The history can also have the attempts before an operator's retry, so only the latest ones count.
      select 'failed' as kind, least(min(at), updated_at) as first_at, coalesce(max(at), updated_at) as last_at
      from (select at from (select at from {schema}.outbox_tries where seq = t.seq offset 0) attempts
        where at >= created_at order by at desc limit greatest(retry_count, 0)) latest
      having retry_count > 0 or lost_count > 0
      union all
      select 'snoozed', first_at, last_at
      from {schema}.outbox_snoozes where seq = t.seq and last_error = 'snoozed by the worker') history
    where t.id = any(p_ids) and created_at < v_migrated_at and isfinite(updated_at) and first_at < least(v_migrated_at, (
      select first_at from {schema}.outbox_ages where seq = t.seq and id = t.id and kind = history.kind))
  loop
    -- Every writer of an entry locks its row first. A locked row is left for the next search.
    insert into {schema}.outbox_ages (seq, id, kind, queue, first_at, last_at, is_current)
    select seq, id, v_age.kind, queue, v_age.first_at, v_age.last_at,
      {schema}.outbox_is_current_age_v1(v_age.kind, last_error, held_since, lost_count)
    from {schema}.outbox_tasks where id = v_age.id and settled_at is null for no key update skip locked
    on conflict (seq, id, kind) do update set first_at = excluded.first_at;
  end loop;
end $outbox$;

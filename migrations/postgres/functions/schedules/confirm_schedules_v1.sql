-- Records that the schedules p_names have no tick left to fire up to p_until, and copies the results of their runs from
-- outbox_tasks. A schedule is skipped if it is locked, or no longer has its revision in p_revisions.
create or replace function {schema}.outbox_confirm_schedules_v1(p_names text[], p_revisions bigint[], p_until timestamptz)
  returns void language plpgsql security definer
  set search_path = pg_catalog, pg_temp set enable_seqscan = off set enable_bitmapscan = off
  set enable_hashjoin = off set enable_mergejoin = off set jit = off
as $outbox$
declare v_names text[];
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  v_names := array(
    select name from {schema}.outbox_schedules s join unnest(p_names, p_revisions) expected(name, revision) using (name, revision)
    for update of s skip locked);
  update {schema}.outbox_schedules set revision = revision + 1, checked_until = greatest(checked_until, last_tick, p_until)
  where name = any(v_names);

  update {schema}.outbox_schedule_runs run
  set status = t.status, settled_at = t.settled_at, failed_at = t.failed_at, retry_count = t.retry_count
  from {schema}.outbox_tasks t
  where run.name = any(v_names) and run.status <> 'PUBLISHED' and t.id = run.id and t.settled_at is distinct from run.settled_at;
end $outbox$;

-- Internal. Locks and returns up to p_limit rows that retention may delete: the dead letters that failed before p_before if
-- p_failed is true, and otherwise the other rows that were settled before then. Leaves out the rows that an unfinished action has
-- selected. outbox_purge_v1 calls this function.
create or replace function {schema}.outbox_expired_rows_v1(p_queue text, p_before timestamptz, p_failed boolean, p_limit bigint)
  returns tid[] language plpgsql security definer
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set jit = off
as $outbox$
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  if p_failed then
    return array(
      select ctid from {schema}.outbox_tasks t
      where queue = p_queue and failed_at is not null and failed_at < p_before and status in ('PUBLISHED', 'FAILED')
        and (select action from {schema}.outbox_selecting_actions_v1(t.id, t.seq, t.created_at) limit 1) is null
      limit p_limit for update skip locked);
  end if;
  return array(
    select ctid from {schema}.outbox_tasks t
    where queue = p_queue and settled_at < p_before and failed_at is null
      and (select action from {schema}.outbox_selecting_actions_v1(t.id, t.seq, t.created_at) limit 1) is null
    order by settled_at limit p_limit for update skip locked);
end $outbox$;

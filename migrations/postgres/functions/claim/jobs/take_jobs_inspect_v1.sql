-- Internal. Stage 2 of outbox_take_jobs_v1: reads the state of the queue and its first ready jobs, and changes nothing. It returns
-- NULL if the general claim is needed, and otherwise:
--   first_seq, first_due_at  The positions of the first ready job, and of the first job that is due or about to be.
--   ready_count              The number of ready jobs, up to p_max_jobs + 1.
--   has_other_jobs           Whether due jobs or followers are waiting for their turns.
--   has_urgent_jobs          Whether an ordered queue has ready jobs without a key that have a priority above 0.
--   needs_queue_lock         Whether the next jobs have keys or limits to obey, or plain SQL has changed a key.
--   is_limited               Whether the queue has limits.
create or replace function {schema}.outbox_take_jobs_inspect_v1(
    p_queue text, p_policy text, p_ordered boolean, p_max_jobs int, p_turn text,
    p_from bigint, p_due_from timestamptz, p_block_from bigint)
  returns record language plpgsql
as $outbox$
declare
  v_state record;
begin
  -- EXISTS would drop the ORDER BY of the subqueries, which could then use other indexes.
  select first_seq, ready_count, limited as is_limited, has_urgent_jobs,
    (select available_at from {schema}.outbox_tasks
      where queue = p_queue and settled_at is null and available_at < 'infinity'
        and available_at >= p_due_from and available_at <= {schema}.outbox_job_horizon_v1(ready_count > p_max_jobs)
      order by available_at, seq limit 1) as first_due_at,
    (select no from {schema}.outbox_blocked_keys
      where queue = p_queue and no >= p_block_from and released order by no limit 1) is not null as has_other_jobs,
    p_ordered and (ready_count > 0 and (has_keys and not has_urgent_jobs or limited)
      or {schema}.outbox_has_changed_keys_v1(p_queue, p_due_from)) as needs_queue_lock
  into v_state
  from {schema}.outbox_queues, (
    select min(seq) as first_seq, count(*) as ready_count, bool_or(aggregate_type <> 'outbox-job') as has_keys,
      p_ordered and count(*) > 0 and (
        select seq from {schema}.outbox_tasks
        where queue = p_queue and seq >= p_from and settled_at is null and available_at is null
          and priority > 0 and aggregate_type = 'outbox-job' and {schema}.outbox_has_urgent_jobs_index_v1()
        order by -priority, seq limit 1) is not null as has_urgent_jobs
    from (
      select seq, aggregate_type from {schema}.outbox_tasks
      where queue = p_queue and seq >= p_from and settled_at is null and available_at is null
      order by seq limit p_max_jobs + 1) first_ready) ready
  where queue = p_queue and job_policy = p_policy and not paused and (held_until > now()) is not true
    and case when p_ordered then ordered and block_after_seq is null
      else not ordered and unblock_after_no is null and not limited and (
        select seq from {schema}.outbox_tasks
        where queue = p_queue and seq >= p_from and settled_at is null and available_at is null and priority > 0
        order by priority desc, seq limit 1) is null end;
  if not found or v_state.has_urgent_jobs and v_state.needs_queue_lock then return null; end if;

  -- Followers and due jobs get their turns from the general claim, and every turn if no job is ready. A due job also goes
  -- before the later jobs of its key, and the followers of an unordered queue share the turns of due jobs.
  if v_state.has_other_jobs and (p_turn = 'follower' or v_state.ready_count = 0 or not p_ordered) then return null; end if;
  if v_state.first_due_at <= now() then
    if p_turn <> 'ready' or v_state.ready_count = 0 or v_state.needs_queue_lock then return null; end if;
    v_state.has_other_jobs := true;
  end if;
  return v_state;
end $outbox$;

-- Internal. Leases the rows p_rows as jobs, and returns them. A relay or worker process calls this for the rows that a claim
-- function has just selected in the same transaction. Row n gets a claim of its own, with the token p_token + n, the worker
-- p_workers[n] and the lease p_leases_ms[n]. Duplicates of unique jobs are merged first, so fewer rows may be leased.
--
-- p_ordered is true for an ordered queue, where a job gives its key a block (a row in outbox_blocked_keys). p_keep is true if an
-- ack keeps the row instead of deleting it. p_block_from is the claim's next_block_from, which is the lowest `no` to search in
-- that table. The blocks are left out if the claim has listed these tokens in outbox_queues.deferred_blocks.
--
-- A running job looks like a retry that is due when its lease ends. Claims therefore do not scan it, and its key waits for it.
--
-- The commit is durable, for workers that start these jobs at once. A caller that reads the jobs with outbox_read_jobs_v1 turns
-- synchronous_commit off again, so that it does not hold the queue lock during the flush.
create or replace function {schema}.outbox_lease_jobs_v2(
    p_queue text, p_token bigint, p_relay text, p_rows tid[], p_workers text[], p_leases_ms bigint[], p_ordered boolean,
    p_keep boolean, p_block_from bigint)
  returns table (
    event_seq bigint, event_ctid tid, event_id uuid, event_aggregate_type text, event_aggregate_id text,
    event_event_type text, event_payload json, event_payload_bytes bytea, event_content_type text, event_headers json,
    event_destination text, event_created_at timestamptz, event_retry_count int, event_max_retries int,
    event_lost_count int, event_priority smallint, event_is_hold boolean, job_token bigint, due_at timestamptz)
  language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set jit = off
  set work_mem = '32MB'
as $outbox$
declare
  v_now timestamptz;
  v_leased_count int;
  v_defers_blocks boolean;
  v_has_lock boolean;
  v_has_other_ordering boolean;
begin
  if p_rows = '{}' then return; end if;
  -- The policy's ordering changes only while no job runs, but it may have changed since the caller compared the policy. An ordered
  -- claim holds the queue lock, and an unordered one this advisory lock. outbox_has_running_jobs_v1 waits for both. The claim must
  -- not wait in turn, because it may have locked the queue's limits, which the change needs too.
  v_has_lock := p_ordered or pg_try_advisory_xact_lock_shared(hashtext({schema_literal}), hashtext(p_queue));
  select p_token + 1 <@ any(deferred_blocks), (job_policy::json ->> 'ordering' = 'key') <> p_ordered
  into v_defers_blocks, v_has_other_ordering from {schema}.outbox_queues where queue = p_queue;
  if v_has_other_ordering or not v_has_lock then
    raise exception 'the ordering of the queue changed during the claim' using errcode = '40001';
  end if;
  perform {schema}.outbox_require_flush_v1();
  p_rows := {schema}.outbox_merge_jobs_v1(p_queue, p_rows, p_keep);
  v_now := clock_timestamp();
  return query
    with job as materialized (
      select row_location, p_token + job_number as token, worker, lease_ms,
        v_now + lease_ms * interval '1 ms' as lease_until, t.*
      from unnest(p_rows, p_workers, p_leases_ms) with ordinality selected(row_location, worker, lease_ms, job_number), lateral (
        select id, seq, aggregate_type as key_type, aggregate_id as key_id,
          case when isfinite(available_at) then available_at else created_at end as became_due_at,
          -- A job without a key blocks nothing. After a retry or a manual change it has a block, which its ack must remove.
          p_ordered and (aggregate_type <> 'outbox-job' or available_at is not null) as blocks_key,
          not p_ordered and aggregate_type <> 'outbox-job' as takes_slot
        from {schema}.outbox_tasks where ctid = row_location offset 0) t),
    claims as (
      insert into {schema}.outbox_claims (token, queue, relay, claimed_at, lease_until, task_count, seq_from, seq_to,
        job_id, worker, lease_ms, keep, key_type, key_id, slot_key_type, slot_key_id)
      select token, p_queue, p_relay, v_now, lease_until, 1, seq, seq,
        id, worker, lease_ms, p_keep, case when blocks_key then key_type end, case when blocks_key then key_id end,
        case when takes_slot then key_type end, case when takes_slot then key_id end
      from job),
    job_keys as materialized (
      select key_type, key_id, seq, (select ctid from {schema}.outbox_blocked_keys
        where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id and no >= p_block_from
        order by no desc limit 1) as block_location
      from job where blocks_key and v_defers_blocks is not true),
    -- Claims visit unblocked keys in the order of `no`, so a new number makes the keys take turns.
    moved_blocks as (
      update {schema}.outbox_blocked_keys b set hold_after = seq, follow_from = seq, released = false, no = default,
        -- Claims search for the key's running job from this time on, so it must not be later even if the clock was set back.
        since = case when hold_after = seq then least(since, v_now) else v_now end
      from job_keys where b.ctid = block_location),
    new_blocks as (
      insert into {schema}.outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, follow_from, reason, since)
      select p_queue, key_type, key_id, seq, seq, 'no answer yet', v_now from job_keys where block_location is null)
    update {schema}.outbox_tasks t set status = 'PROCESSING', claim_token = token, available_at = lease_until,
      last_error = coalesce(last_error, 'no answer yet'), held_since = null, updated_at = v_now
    from job where t.ctid = row_location and status = 'PENDING' and queue = p_queue
    returning t.seq, t.ctid, t.id, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers,
      destination, created_at, retry_count, max_retries, lost_count, priority, blocks_key, token, became_due_at;
  get diagnostics v_leased_count = row_count;
  if v_leased_count <> cardinality(p_rows) then
    raise exception 'rows changed during the claim: could lease only % of % jobs', v_leased_count, cardinality(p_rows)
      using errcode = '40001';
  end if;
end $outbox$;

-- Leases the rows p_rows as jobs with outbox_start_jobs_v1, which describes the parameters, and returns them. A relay or worker
-- process calls this for the rows that outbox_claim_v4 has just selected in the same transaction. Duplicates of unique jobs are
-- merged first, so fewer rows may be leased. p_block_from is the claim's next_block_from, and p_max_bytes is its limit.
--
-- The commit is durable, for workers that start these jobs at once. A caller that reads the jobs with outbox_read_jobs_v1 turns
-- synchronous_commit off again, so that it does not hold the queue lock during the flush.
create or replace function {schema}.outbox_lease_jobs_v3(
    p_queue text, p_token bigint, p_relay text, p_rows tid[], p_workers text[], p_leases_ms bigint[], p_ordered boolean,
    p_keep boolean, p_block_from bigint, p_max_bytes bigint)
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
  v_has_lock boolean;
  v_has_other_ordering boolean;
begin
  if p_rows = '{}' then return; end if;
  -- The policy's ordering changes only while no job runs, but it may have changed since the caller compared the policy. A claim
  -- therefore holds the queue lock or this advisory lock. outbox_has_running_jobs_v1 waits for both. The claim must not wait in
  -- turn, because it may have locked the queue's limits, which the change needs too.
  v_has_lock := p_ordered or pg_try_advisory_xact_lock_shared(hashtext({schema_literal}), hashtext(p_queue));
  select (job_policy::json ->> 'ordering' = 'key') <> p_ordered
  into v_has_other_ordering from {schema}.outbox_queues where queue = p_queue;
  if v_has_other_ordering or not v_has_lock then
    raise exception 'the ordering of the queue changed during the claim' using errcode = '40001';
  end if;
  perform {schema}.outbox_require_flush_v1();
  p_rows := {schema}.outbox_merge_jobs_v1(p_queue, p_rows, p_keep, p_max_bytes);
  return query select * from {schema}.outbox_start_jobs_v1(
    p_queue, p_token, p_relay, p_rows, p_workers, p_leases_ms, p_ordered, p_keep);
  if not p_ordered then return; end if;

  with job_keys as materialized (
    select key_type, key_id, seq_from as seq, claimed_at, (select ctid from {schema}.outbox_blocked_keys
      where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id and no >= p_block_from
      order by no desc limit 1) as block_location
    from (
      select key_type, key_id, seq_from, claimed_at from {schema}.outbox_claims
      where token > p_token and token <= p_token + cardinality(p_rows) offset 0) new_claims
    where key_id is not null),
  -- Claims visit unblocked keys in the order of `no`, so a new number makes the keys take turns.
  moved_blocks as (
    update {schema}.outbox_blocked_keys b set hold_after = seq, follow_from = seq, released = false, no = default,
      -- Claims search for the key's running job from this time on, so it must not be later even if the clock was set back.
      since = case when hold_after = seq then least(since, claimed_at) else claimed_at end
    from job_keys where b.ctid = block_location)
  insert into {schema}.outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, follow_from, reason, since)
  select p_queue, key_type, key_id, seq, seq, 'no answer yet', claimed_at from job_keys where block_location is null;
end $outbox$;

-- Acks jobs and leases the next ones in one statement. It handles only the common case, in which ready jobs can start. For any
-- other state of the queue, it leases nothing and the caller uses outbox_claim_v4.
--
-- Jobs without an order to keep are locked with SKIP LOCKED, so any number of calls can run at once. Jobs with keys are selected
-- under the queue lock. outbox_claim_v4 describes the cursor and p_turn, and outbox_start_jobs_v1 the leases.
--
--   p_policy    The stored policy that the other parameters come from. It must not have max_in_flight_per_key.
--   p_epoch     The result of outbox_cursor_epoch_v1 that the cursor belongs to.
--   p_ack_ids   The jobs to ack, with p_ack_tokens and p_results. Nothing is leased unless all of them are acked.
--
-- The first row of the result has the acked_ columns, which outbox_complete_jobs_v2 describes, and the outcome:
--   Rows      job_count jobs were leased, with the tokens from p_token + 1. If the jobs follow, the commit is durable. Otherwise
--             the caller must read them with outbox_read_jobs_v1, which waits for the flush.
--   Empty     There is nothing to claim.
--   Limited   The queue's limits admit nothing. The rate limit admits jobs again after limit_wait_us, which is 0 at max_in_flight.
--   Declined  The general claim is needed. The caller keeps its cursor.
-- If no claimable job is left, the next one is due after next_due_us. outbox_job_horizon_v1 limits that search.
create or replace function {schema}.outbox_take_jobs_v1(
    p_queue text, p_token bigint, p_relay text, p_policy text, p_ordered boolean, p_keep boolean, p_workers text[],
    p_leases_ms bigint[], p_bytes bigint, p_turn text, p_epoch text, p_from bigint, p_due_from timestamptz,
    p_block_from bigint, p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamptz[],
    p_ack_ids uuid[], p_ack_tokens bigint[], p_results text[])
  returns table (
    outcome text, next_from bigint, next_due_from timestamptz,
    next_watch xid8[], next_watch_from bigint[], next_watch_due_from timestamptz[], next_block_from bigint,
    next_due_us bigint, limit_wait_us bigint, made_at timestamptz, more boolean, job_count int,
    acked_numbers bigint[], acked_queues text[], acked_types text[], acked_retry_counts int[], acked_seconds float8[],
    event_seq bigint, event_ctid tid, event_id uuid, event_aggregate_type text, event_aggregate_id text,
    event_event_type text, event_payload json, event_payload_bytes bytea, event_content_type text, event_headers json,
    event_destination text, event_created_at timestamptz, event_retry_count int, event_max_retries int,
    event_lost_count int, event_priority smallint, event_is_hold boolean, job_token bigint, due_at timestamptz)
  language plpgsql
  -- outbox_claim_v4 explains these settings.
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set enable_sort = off set jit = off
as $outbox$
declare
  -- The result is sent before the commit, so it must fit the socket buffers.
  c_max_returned_jobs constant int := 16;
  c_max_returned_bytes constant int := 8192;
  -- The sequence must be read before this transaction has an id, and so before the acks.
  v_last_seq bigint := {schema}.outbox_last_seq_v1();
  v_ignored text := set_config('synchronous_commit', 'off', true);
  v_max_jobs int := cardinality(p_workers);
  v_locks_queue boolean := false;
  v_acked record;
  v_watch record;
  v_state record;
  v_from bigint;
  v_selection record;
  v_batch tid[];
  v_bytes bigint;
  v_wait_us bigint;
begin
  v_ignored := pg_current_xact_id();

  -- Stage 1: ack the finished jobs.
  if p_ack_ids <> '{}' then
    v_acked := {schema}.outbox_complete_jobs_v2(p_ack_ids, p_ack_tokens, p_results);
    acked_numbers := v_acked.job_numbers; acked_queues := v_acked.queues; acked_types := v_acked.job_types;
    acked_retry_counts := v_acked.retry_counts; acked_seconds := v_acked.seconds;
    if v_acked.freed_keys is not null then
      perform {schema}.outbox_free_keys_v1(v_acked.freed_keys);
      v_locks_queue := true;
    end if;
  end if;
  outcome := 'Declined';
  if coalesce(cardinality(acked_numbers), 0) < cardinality(p_ack_ids)
      or not {schema}.outbox_is_cursor_valid_v1(p_epoch, p_from, p_due_from, v_last_seq)
      -- outbox_lease_jobs_v3 explains this lock.
      or not pg_try_advisory_xact_lock_shared(hashtext({schema_literal}), hashtext(p_queue)) then
    return next; return;
  end if;

  -- Stage 2: inspect the queue. The snapshot is older than the scans, which can only keep a transaction listed for one more claim.
  v_watch := {schema}.outbox_watch_list_v1(pg_current_snapshot(), p_from, p_due_from, p_watch, p_watch_from, p_watch_due_from);
  v_state := {schema}.outbox_take_jobs_inspect_v1(
    p_queue, p_policy, p_ordered, v_max_jobs, p_turn, v_watch.scan_from, v_watch.scan_due_from, p_block_from);
  if v_state is null then return next; return; end if;
  -- The cursor stays at the first ready job even if another claim has locked it, because that claim may roll back.
  v_from := least(v_state.first_seq, v_last_seq + 1);

  -- Stage 3: select and lock the jobs. A wait must be short, because it delays the acks.
  v_ignored := set_config('lock_timeout', '200ms', true);
  next_block_from := p_block_from;
  if v_state.needs_queue_lock then
    if not (v_locks_queue and p_queue = all(acked_queues)) then
      v_locks_queue := {schema}.outbox_take_jobs_lock_queue_v1(p_queue, p_policy, v_state.is_limited);
      if not v_locks_queue then return next; return; end if;
    end if;
    if v_state.is_limited then
      select * into v_max_jobs, v_wait_us from {schema}.outbox_admit_v1(p_queue, v_max_jobs);
    end if;
    -- Select a job even if none is admitted, so that only a claimable job counts as limited.
    v_selection := {schema}.outbox_take_jobs_keyed_v1(p_queue, greatest(v_max_jobs, 1), p_bytes, v_from, v_watch.scan_due_from,
      v_watch.watch, v_watch.watch_from, v_watch.watch_due_from, p_block_from);
    v_batch := v_selection.batch; next_block_from := v_selection.next_block_from;
    v_state.has_other_jobs := v_state.has_other_jobs or v_selection.keys_changed;
    if v_batch is null then return next; return; end if;
  elsif v_state.ready_count > 0 then
    v_selection := {schema}.outbox_take_jobs_skip_locked_v1(
      p_queue, p_ordered, v_state.has_urgent_jobs, v_max_jobs, p_bytes, v_from, v_watch.watch);
    v_batch := v_selection.batch; v_bytes := v_selection.bytes;
    if v_batch is null then return next; return; end if;
  end if;

  -- Stage 4: advance the cursor, and stop if there is nothing to lease.
  next_from := v_from; next_due_from := least(v_state.first_due_at, now());
  next_watch := v_watch.watch; next_watch_from := v_watch.watch_from; next_watch_due_from := v_watch.watch_due_from;
  next_due_us := {schema}.outbox_us_until_v1(v_state.first_due_at);
  if v_batch is null then outcome := 'Empty'; return next; return; end if;
  if v_max_jobs = 0 then outcome := 'Limited'; limit_wait_us := v_wait_us; return next; return; end if;

  -- Stage 5: lease the jobs. The queue lock must not be held during a flush.
  outcome := 'Rows'; job_count := cardinality(v_batch); made_at := clock_timestamp();
  more := v_state.ready_count > job_count or v_state.has_other_jobs;
  return next;
  if v_state.is_limited then perform {schema}.outbox_spend_tokens_v1(p_queue, job_count); end if;
  if v_locks_queue or job_count > c_max_returned_jobs or v_bytes > c_max_returned_bytes then
    perform from {schema}.outbox_start_jobs_v1(p_queue, p_token, p_relay, v_batch, p_workers, p_leases_ms, p_ordered, p_keep);
    -- These keys had no blocks, so this is simpler than the same step in outbox_lease_jobs_v3.
    if v_state.needs_queue_lock then
      insert into {schema}.outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, follow_from, reason, since)
      select queue, key_type, key_id, seq_from, seq_from, 'no answer yet', claimed_at
      from (select * from {schema}.outbox_claims where token > p_token and token <= p_token + job_count offset 0) new_claims
      where key_id is not null;
    end if;
    return;
  end if;
  v_ignored := {schema}.outbox_require_flush_v1();
  return query
    select null::text, null::bigint, null::timestamptz, null::xid8[], null::bigint[], null::timestamptz[], null::bigint,
      null::bigint, null::bigint, null::timestamptz, null::boolean, null::int,
      null::bigint[], null::text[], null::text[], null::int[], null::float8[], job.*
    from {schema}.outbox_start_jobs_v1(p_queue, p_token, p_relay, v_batch, p_workers, p_leases_ms, p_ordered, p_keep) job;
end $outbox$;

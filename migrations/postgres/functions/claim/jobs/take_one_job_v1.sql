-- The usual claim of a job: acks at most one job and leases at most one, in an ordered queue without limits. Both must be jobs without
-- a key. It does what outbox_take_jobs_v1 does for them, but with plain statements, which start faster. That function describes the
-- parameters. p_ack_id is NULL if there is nothing to ack.
--
-- The result is one row. Its acked_ columns are NULL unless the job was acked, which can happen with any outcome:
--   Rows      The row has the job, whose token is p_token + 1. The commit is durable.
--   Empty     There is nothing to claim.
--   Declined  Another claim is needed. The caller keeps its cursor.
create or replace function {schema}.outbox_take_one_job_v1(
    p_queue text, p_token bigint, p_relay text, p_policy text, p_keep boolean, p_workers text[], p_leases_ms bigint[],
    p_epoch text, p_from bigint, p_due_from timestamptz, p_block_from bigint,
    p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamptz[], p_ack_id uuid, p_ack_token bigint, p_result text,
    out outcome text, out next_from bigint, out next_watch xid8[], out next_watch_from bigint[], out next_watch_due_from timestamptz[],
    out next_due_us bigint, out more boolean,
    out acked_queue text, out acked_type text, out acked_retry_count int, out acked_seconds float8,
    out event_seq bigint, out event_ctid tid, out event_id uuid, out event_aggregate_type text, out event_aggregate_id text,
    out event_event_type text, out event_payload json, out event_payload_bytes bytea, out event_content_type text,
    out event_headers json, out event_destination text, out event_created_at timestamptz, out event_retry_count int,
    out event_max_retries int, out event_lost_count int, out event_priority smallint, out event_is_hold boolean)
  language plpgsql
  -- outbox_claim_v4 explains these settings.
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set enable_sort = off set jit = off
as $outbox$
declare
  -- The result is sent before the commit, so it must fit the socket buffers.
  c_max_result_bytes constant int := 8192;
  -- The sequence must be read before this transaction has an id.
  v_last_seq bigint := {schema}.outbox_last_seq_v1();
  v_ignored text := set_config('synchronous_commit', 'off', true);
  v_now timestamptz := clock_timestamp();
  v_claim record;
  v_watch record;
  v_ready_seqs bigint[];
  v_first_due_at timestamptz;
begin
  outcome := 'Declined';
  v_ignored := pg_current_xact_id();

  -- 1. Ack the finished job, as outbox_complete_jobs_v2 would.
  if p_ack_id is not null then
    select ctid, claimed_at into v_claim from {schema}.outbox_claims
    where token = p_ack_token and job_id = p_ack_id and keep and key_id is null for update skip locked;
    if not found then return; end if;
    update {schema}.outbox_tasks set status = 'PUBLISHED', settled_at = v_now, updated_at = v_now, available_at = null,
      receipt = p_result, last_error = nullif(last_error, 'no answer yet')
    where ctid = (
      select ctid from {schema}.outbox_tasks
      where id = p_ack_id and claim_token = p_ack_token and status = 'PROCESSING' for no key update skip locked)
    returning queue, left(event_type, 255), retry_count, date_part('epoch', v_now - v_claim.claimed_at)
    into acked_queue, acked_type, acked_retry_count, acked_seconds;
    if not found then return; end if;
    delete from {schema}.outbox_claims where ctid = v_claim.ctid;
  end if;

  -- 2. Inspect the queue, as outbox_take_jobs_inspect_v1 would. outbox_lease_jobs_v3 explains the advisory lock.
  if not {schema}.outbox_is_cursor_valid_v1(p_epoch, p_from, p_due_from, v_last_seq)
      or not pg_try_advisory_xact_lock_shared(hashtext({schema_literal}), hashtext(p_queue)) then
    return;
  end if;
  v_watch := {schema}.outbox_watch_list_v1(pg_current_snapshot(), p_from, p_due_from, p_watch, p_watch_from, p_watch_due_from);
  select ready_seqs, (
    select available_at from {schema}.outbox_tasks
    where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at >= v_watch.scan_due_from
      and available_at <= {schema}.outbox_job_horizon_v1(cardinality(ready_seqs) > 1)
    order by available_at, seq limit 1)
  into v_ready_seqs, v_first_due_at
  from {schema}.outbox_queues, (select array(
    select seq from {schema}.outbox_tasks
    where queue = p_queue and seq >= v_watch.scan_from and settled_at is null and available_at is null
    order by seq limit 2) as ready_seqs offset 0) ready
  where queue = p_queue and job_policy = p_policy and ordered and block_after_seq is null and not paused and not limited
    and (held_until > now()) is not true
    and (select no from {schema}.outbox_blocked_keys where queue = p_queue and no >= p_block_from and released order by no limit 1) is null;
  if not found or v_first_due_at <= now() or least(cardinality(v_ready_seqs), cardinality(p_workers)) > 1
      or {schema}.outbox_has_changed_keys_v1(p_queue, v_watch.scan_due_from) then
    return;
  end if;

  -- 3. Lease the most urgent or else the first ready job that is not locked, as outbox_start_jobs_v1 would.
  -- outbox_take_jobs_skip_locked_v1 explains the conditions on xmax.
  if v_ready_seqs = '{}' then
    outcome := 'Empty';
  else
    v_ignored := set_config('lock_timeout', '200ms', true);
    update {schema}.outbox_tasks set status = 'PROCESSING', claim_token = p_token + 1, updated_at = v_now,
      available_at = v_now + p_leases_ms[1] * interval '1 ms', last_error = coalesce(last_error, 'no answer yet'), held_since = null
    where ctid = coalesce((
        select ctid from {schema}.outbox_tasks
        where queue = p_queue and seq >= v_ready_seqs[1] and settled_at is null and available_at is null and status = 'PENDING'
          and priority > 0 and aggregate_type = 'outbox-job' and {schema}.outbox_has_urgent_jobs_index_v1()
          and xmax <> all(v_watch.watch::xid[]) and age(xmax) not between -10000 and 0
        order by -priority, seq limit 1 for no key update skip locked), (
        select ctid from {schema}.outbox_tasks
        where queue = p_queue and seq >= v_ready_seqs[1] and settled_at is null and available_at is null and status = 'PENDING'
          and xmax <> all(v_watch.watch::xid[]) and age(xmax) not between -10000 and 0
        order by seq limit 1 for no key update skip locked))
      and aggregate_type = 'outbox-job' and lost_count <= 0
      and {schema}.outbox_payload_size_v1(payload, payload_bytes)
        + octet_length(concat(aggregate_id, event_type, content_type, headers, destination)) <= c_max_result_bytes
    returning seq, ctid, id, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers,
      destination, created_at, retry_count, max_retries, lost_count, priority, false
    into event_seq, event_ctid, event_id, event_aggregate_type, event_aggregate_id, event_event_type, event_payload,
      event_payload_bytes, event_content_type, event_headers, event_destination, event_created_at, event_retry_count,
      event_max_retries, event_lost_count, event_priority, event_is_hold;
    if not found then return; end if;
    insert into {schema}.outbox_claims (token, queue, relay, claimed_at, lease_until, task_count, seq_from, seq_to,
      job_id, worker, lease_ms, keep)
    values (p_token + 1, p_queue, p_relay, v_now, v_now + p_leases_ms[1] * interval '1 ms', 1, event_seq, event_seq,
      event_id, p_workers[1], p_leases_ms[1], p_keep);
    v_ignored := {schema}.outbox_require_flush_v1();
    outcome := 'Rows';
  end if;

  -- 4. Advance the cursor. It stays at the first ready job even if another claim has locked it, because that claim may roll back.
  next_from := least(v_ready_seqs[1], v_last_seq + 1);
  next_watch := v_watch.watch; next_watch_from := v_watch.watch_from; next_watch_due_from := v_watch.watch_due_from;
  more := cardinality(v_ready_seqs) > 1;
  next_due_us := {schema}.outbox_us_until_v1(v_first_due_at);
end $outbox$;

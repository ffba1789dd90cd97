-- Claims up to p_limit events from an unordered queue, or selects jobs from it. It locks the rows instead of the queue, so
-- any number of claims can run at once, and a retried row holds up no other rows. The queue is locked only if it has
-- max_in_flight_per_key or parked rows, because its claims then count the running jobs and maintain the blocks.
--
-- The terms, parameters, cursor and result are those of outbox_claim_v3. held_rows is NULL, and so is `more` if it is not known.
create or replace function {schema}.outbox_claim_unordered_v2(
    p_queue text, p_token bigint, p_relay text, p_lease_ms bigint, p_limit int, p_bytes bigint,
    p_full boolean, p_from bigint, p_due_from timestamptz,
    p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamptz[], p_block_from bigint, p_retry_from timestamptz, p_turn text)
  returns table (
    outcome text, next_from bigint, next_due_from timestamptz,
    next_watch xid8[], next_watch_from bigint[], next_watch_due_from timestamptz[], next_block_from bigint,
    next_retry_from timestamptz, next_due_us bigint, made_at timestamptz, missed bigint, held_rows bigint, more boolean,
    event_seq bigint, event_ctid tid, event_id uuid, event_aggregate_type text, event_aggregate_id text,
    event_event_type text, event_payload json, event_payload_bytes bytea, event_content_type text, event_headers json,
    event_destination text, event_created_at timestamptz, event_retry_count int, event_max_retries int,
    event_lost_count int, event_priority smallint, event_is_hold boolean)
  language plpgsql
  -- outbox_claim_v3 explains these settings.
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_sort = off set jit = off
  set work_mem = '32MB'
as $outbox$
declare
  v_is_jobs constant boolean := p_lease_ms is null;
  v_last_seq bigint;
  v_is_paused boolean;
  v_is_unordered boolean; -- False while ordering is still being turned off.
  v_is_limited boolean;
  v_max_per_key bigint;
  v_has_blocks boolean;
  v_has_late_changes boolean;
  v_retries tid[];
  v_admitted int;
  v_wait_us bigint;
  v_scan record;
  v_batch tid[];
  v_claimed_count int;
begin
  -- Stage 1: check the queue. The commit need not wait for the disk, because a claim that a crash undoes is made again.
  perform set_config('synchronous_commit', 'off', true);
  select case when is_called then last_value else 0 end into v_last_seq from {schema}.outbox_tasks_seq_seq;
  if p_full then p_block_from := 0; end if;
  select paused or held_until > now(), not ordered and unblock_after_no is null, limited,
    case when v_is_jobs then job_policy::json ->> 'max_in_flight_per_key' end,
    (select no from {schema}.outbox_blocked_keys where queue = p_queue and released and no >= p_block_from order by no limit 1)
      is not null
  into v_is_paused, v_is_unordered, v_is_limited, v_max_per_key, v_has_blocks
  from {schema}.outbox_queues where queue = p_queue;
  if not found then outcome := 'Unknown'; return next; return; end if;
  -- A paused queue keeps its blocks, because ordering may be turned on again before anything is claimed.
  if v_is_paused then outcome := 'Paused'; return next; return; end if;
  next_block_from := p_block_from;
  -- A manual change that began while the queue was ordered can commit parked rows at any time.
  v_has_late_changes := p_full and {schema}.outbox_has_changed_keys_v1(p_queue, '-infinity');
  if v_max_per_key is not null or v_has_blocks or v_has_late_changes or v_is_unordered is not true then
    -- Nothing is found either if the limit has just changed.
    select not ordered and unblock_after_no is null into v_is_unordered from {schema}.outbox_queues
    where queue = p_queue
      and (not v_is_jobs or (job_policy::json ->> 'max_in_flight_per_key')::bigint is not distinct from v_max_per_key)
    for update skip locked;
    if not found then outcome := 'Busy'; return next; return; end if;
    if v_has_late_changes or v_is_unordered is not true then
      v_is_unordered := {schema}.outbox_change_ordering_v1(p_queue, false);
    end if;
    if not v_is_unordered then outcome := 'Busy'; return next; return; end if;
    -- Only the holder of the queue lock creates a block, so only that claim can advance the cursor for blocks.
    select least(first_block.no, case when is_called then last_value + 1 else 1 end), first_block.no is not null
    into next_block_from, v_has_blocks
    from {schema}.outbox_blocked_keys_no_seq left join (
      select no from {schema}.outbox_blocked_keys
      where queue = p_queue and released and no >= p_block_from order by no limit 1) first_block on true;
  end if;

  -- Stage 2: prepare the scan, and reset the cursor if the table was truncated with RESTART IDENTITY or the clock was set back.
  if p_from > v_last_seq + 1 then p_from := 0; p_due_from := '-infinity'; end if;
  if p_due_from > now() then p_due_from := '-infinity'; end if;
  -- Take a transaction id after reading the sequence and before the scan's snapshot. Every seq up to v_last_seq was then
  -- assigned to a transaction with a lower id, which the scan either sees or adds to the cursor.
  perform pg_current_xact_id();
  if v_is_limited then
    select * into v_admitted, v_wait_us from {schema}.outbox_admit_v1(p_queue, p_limit);
    -- Scan even if nothing is admitted, so that an empty queue is reported as empty.
    p_limit := greatest(v_admitted, 1);
  end if;

  -- Stage 3: select and lock the batch. If the queue's limits admit nothing, no key must lose its turn.
  if p_turn = 'retry' then
    select * into v_retries, next_retry_from
    from {schema}.outbox_find_retries_v1(p_queue, p_due_from, p_retry_from, (p_limit + 1) / 2, p_ready_from => null);
  end if;
  if v_max_per_key is null and not v_has_blocks or v_admitted = 0 then
    v_scan := {schema}.outbox_claim_unordered_scan_v1(p_queue, p_limit, p_bytes, p_full, p_from, p_due_from,
      p_watch, p_watch_from, p_watch_due_from, p_turn, v_retries);
  else
    v_scan := {schema}.outbox_claim_per_key_v1(p_queue, p_limit, p_bytes, p_full, p_from, p_due_from,
      p_watch, p_watch_from, p_watch_due_from, p_turn, v_retries, v_is_jobs, v_max_per_key, next_block_from, v_last_seq);
  end if;
  v_batch := v_scan.batch;

  -- Stage 4: advance the cursor. A seq above v_last_seq may belong to a newer transaction, which the cursor does not watch.
  next_from := least(v_scan.first_unsettled_seq, v_last_seq + 1);
  next_due_from := coalesce(v_scan.first_due_at, now());
  next_watch := coalesce(v_scan.watch, '{}');
  next_watch_from := coalesce(v_scan.watch_from, '{}');
  next_watch_due_from := coalesce(v_scan.watch_due_from, '{}');

  -- Stage 5: stop if there is nothing to claim, or if the queue's limits admit nothing.
  if v_batch = '{}' then outcome := 'Busy'; return next; return; end if;
  if v_batch is null then
    if v_scan.first_due_at is not null or exists (
        select from {schema}.outbox_tasks
        where queue = p_queue and seq >= v_scan.scan_from and settled_at is null and available_at is null
          and status = 'PENDING') then
      -- There are claimable rows, but other claims or an application have locked them.
      outcome := 'Busy'; next_from := null; next_due_from := null;
    elsif v_has_blocks then
      outcome := 'Held'; next_due_us := case when v_admitted = 0 then v_wait_us end;
    elsif not v_is_jobs and exists (select from {schema}.outbox_claims where queue = p_queue and job_id is null) then
      outcome := 'Held';
    else
      outcome := 'Empty'; next_due_us := {schema}.outbox_next_due_us_v1(p_queue, v_is_jobs);
    end if;
    return next; return;
  end if;
  if v_admitted = 0 then outcome := 'Held'; next_due_us := v_wait_us; return next; return; end if;

  -- Stage 6: record the claim, and return its rows.
  if v_is_limited then perform {schema}.outbox_spend_tokens_v1(p_queue, cardinality(v_batch)); end if;
  outcome := 'Rows'; made_at := clock_timestamp(); missed := v_scan.missed_count;
  if v_has_blocks then
    more := true;
  elsif v_is_jobs then
    -- No job is left if nothing was due, and the batch reaches from the first ready row to the newest one.
    if v_max_per_key is null and v_scan.first_due_at is null and v_last_seq - v_scan.first_unsettled_seq < cardinality(v_batch) then
      more := false;
    end if;
  elsif p_limit <= 16 and cardinality(v_batch) = p_limit then
    -- Only the small claim of a probe needs to know whether events are left. Looking past a full batch would slow a drain down.
    select count(*) > p_limit into more from (
      (select from {schema}.outbox_tasks
        where queue = p_queue and seq >= v_scan.first_unsettled_seq and settled_at is null and available_at is null
          and status = 'PENDING'
        order by seq limit p_limit + 1)
      union all
      (select from {schema}.outbox_tasks
        where queue = p_queue and settled_at is null and available_at < 'infinity'
          and available_at >= v_scan.first_due_at and available_at <= now() and status = 'PENDING'
        order by available_at, seq limit p_limit + 1)) claimable;
  end if;
  return next;
  if v_is_jobs then
    outcome := null;
    foreach event_ctid in array v_batch loop return next; end loop;
    return;
  end if;
  insert into {schema}.outbox_claims (token, queue, relay, lease_until, task_count, seq_from, seq_to)
  values (p_token, p_queue, p_relay, now() + p_lease_ms * interval '1 ms', cardinality(v_batch),
    v_scan.first_ready_seq, v_scan.last_ready_seq);
  -- For a caller that reads large claims after the commit, one row replaces the events. It has their ctids as a binary tid[].
  if cardinality(v_batch) > 16 and current_setting('outbox.reads_after_commit', true) = 'on' then
    outcome := 'Locations'; event_is_hold := false;
    event_payload_bytes := array_send({schema}.outbox_mark_claimed_v1(p_queue, p_token, v_batch));
    return next; return;
  end if;
  return query
    update {schema}.outbox_tasks set status = 'PROCESSING', claim_token = p_token, updated_at = now()
    where ctid = any(v_batch) and status = 'PENDING'
    returning null::text, null::bigint, null::timestamptz, null::xid8[], null::bigint[], null::timestamptz[],
      null::bigint, null::timestamptz, null::bigint, null::timestamptz, null::bigint, null::bigint, null::boolean,
      seq, ctid, id, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers,
      destination, created_at, retry_count, max_retries, lost_count, priority, false;
  get diagnostics v_claimed_count = row_count;
  if v_claimed_count <> cardinality(v_batch) then
    raise exception 'rows changed during the claim: could claim only % of % rows', v_claimed_count, cardinality(v_batch)
      using errcode = '40001';
  end if;
end $outbox$;

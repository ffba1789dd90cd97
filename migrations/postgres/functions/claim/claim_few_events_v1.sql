-- The usual claim, and the one to read first: claims all the waiting events of an ordered queue, if they are few and none has to wait
-- for another. In any other state it changes nothing, and the relay calls the general claim, outbox_claim_v4. That function describes
-- the parameters, the settings and the other columns. README.md in this folder defines the terms.
--
-- A small claim spends most of its time starting statements, so this function runs few, and keeps them plain.
--
-- The result has one row per event, or one row without an event. Each row has the outcome:
--   Rows      event_count events were claimed, and no waiting event is left.
--   Empty     No event is waiting or in flight.
--   Held      No event is waiting, but some are in flight.
--   Declined  The general claim is needed. The relay keeps its cursor.
create or replace function {schema}.outbox_claim_few_events_v1(
    p_queue text, p_token bigint, p_relay text, p_lease_ms bigint, p_max_rows int, p_max_key_rows int, p_max_bytes bigint,
    p_epoch text, p_from bigint, p_due_from timestamptz, p_block_from bigint,
    p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamptz[])
  returns table (
    event_seq bigint, event_ctid tid, event_id uuid, event_aggregate_type text, event_aggregate_id text,
    event_event_type text, event_payload json, event_payload_bytes bytea, event_content_type text, event_headers json,
    event_destination text, event_created_at timestamptz, event_retry_count int, event_max_retries int,
    event_lost_count int, event_priority smallint, event_is_hold boolean,
    outcome text, event_count int, next_due_us bigint, next_from bigint, next_block_from bigint,
    next_watch xid8[], next_watch_from bigint[], next_watch_due_from timestamptz[], next_unclaimable_rows bigint)
  language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set enable_sort = off set jit = off
as $outbox$
declare
  -- The result is sent before the commit, so it must fit the socket buffers.
  c_max_events constant int := 16;
  c_max_result_bytes constant int := 8192;
  c_window_rows constant int := 64;
  c_max_rescan_seqs constant int := 2000;
  -- The sequence must be read before this transaction has an id.
  v_last_seq bigint := {schema}.outbox_last_seq_v1();
  v_ignored boolean;
  v_watch record;
  v_scan_from bigint := p_from;
  v_scan_due_from timestamptz := p_due_from;
  v_first_due_at timestamptz;
  v_first_block_no bigint;
  v_row record;
  v_first_scanned_seq bigint;
  v_batch tid[] := '{}';
  v_batch_seqs bigint[] := '{}';
  v_bytes bigint := 0;
  -- A key is compared by its id alone. If two types share an id, the claim only declines without need.
  v_batch_keys text[] := '{}';
  v_busy_keys text[] := '{}';
  v_claimed_count int;
begin
  <<claim>> begin
    exit claim when not {schema}.outbox_is_cursor_valid_v1(p_epoch, p_from, p_due_from, v_last_seq);

    -- 1. Lock the queue, so that its claims run one at a time. Every later statement sees the work of the previous one.
    -- outbox_claim_lock_queue_v1 explains the timeout and the advisory lock.
    perform set_config('synchronous_commit', 'off', true), set_config('lock_timeout', '200ms', true)
    from {schema}.outbox_queues
    where queue = p_queue and ordered and block_after_seq is null and not paused and not limited and (held_until > now()) is not true
    for update skip locked;
    exit claim when not found;
    v_ignored := pg_try_advisory_xact_lock_shared(hashtext(p_queue), hashtext({schema_literal} || ' claim'));

    -- 2. Find where to scan. A transaction that was open during the previous claim may have committed rows before the cursor, or may
    -- do so at any moment. List the transactions that are open now, so that the next claim can do the same.
    v_watch := {schema}.outbox_watch_list_v1(pg_current_snapshot(), p_from, p_due_from, p_watch, p_watch_from, p_watch_due_from);
    for v_index in 1 .. cardinality(p_watch) loop
      v_scan_from := least(v_scan_from, p_watch_from[v_index]);
      v_scan_due_from := least(v_scan_due_from, p_watch_due_from[v_index]);
    end loop;
    exit claim when p_from - v_scan_from > c_max_rescan_seqs; -- The general claim copes better with a long transaction.

    -- 3. Leave retries and delayed events to the general claim once they are due.
    select
      (select available_at from {schema}.outbox_tasks
       where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at >= v_scan_due_from
       order by available_at, seq limit 1),
      (select no from {schema}.outbox_blocked_keys where queue = p_queue and no > 0 and no >= p_block_from order by no limit 1)
    into v_first_due_at, v_first_block_no;
    exit claim when v_first_due_at <= now();

    -- 4. Scan the ready rows, which include those in flight. The batch gets all the waiting ones, or the claim declines.
    for v_row in
      select ctid, seq, status, aggregate_id, lost_count > 0 as is_suspect, xmax <> 0 as may_be_locked,
        {schema}.outbox_payload_size_v1(payload, payload_bytes)
          + octet_length(concat(aggregate_type, aggregate_id, event_type, content_type, headers, destination)) as bytes
      from {schema}.outbox_tasks
      where queue = p_queue and seq >= v_scan_from and settled_at is null and available_at is null
      order by seq limit c_window_rows
    loop
      v_first_scanned_seq := least(v_first_scanned_seq, v_row.seq);
      if v_row.status = 'PENDING' then
        exit claim when v_row.is_suspect or v_row.may_be_locked or cardinality(v_batch) >= least(p_max_rows, c_max_events)
          or cardinality(array_positions(v_batch_keys, v_row.aggregate_id)) >= p_max_key_rows;
        v_batch := v_batch || v_row.ctid; v_batch_seqs := v_batch_seqs || v_row.seq; v_batch_keys := v_batch_keys || v_row.aggregate_id;
        v_bytes := v_bytes + v_row.bytes + 36 * cardinality(v_watch.watch); -- Each row of the result has the watch list.
      else
        v_busy_keys := v_busy_keys || v_row.aggregate_id;
      end if;
    end loop;
    exit claim when cardinality(v_batch_keys || v_busy_keys) = c_window_rows or v_bytes > least(p_max_bytes, c_max_result_bytes);

    -- 5. Keep each key in order. No event of the batch may have a key that is in flight, blocked or changed with plain SQL. The
    -- followers of an unblocked key need the general claim too.
    exit claim when v_batch_keys && v_busy_keys or {schema}.outbox_has_changed_keys_v1(p_queue, v_scan_due_from);
    if v_first_block_no is not null then
      exit claim when (
          select no from {schema}.outbox_blocked_keys where queue = p_queue and no >= p_block_from and released order by no limit 1
        ) is not null
        or exists (
          select from {schema}.outbox_tasks task
          where ctid = any(v_batch) and (
            select true from {schema}.outbox_claim_find_block_v1(p_queue, task.aggregate_type, task.aggregate_id, p_block_from, false)));
    end if;

    -- 6. Advance the cursor. It stays at the first row that is not settled, so that later claims see which keys are in flight.
    -- LEAST ignores NULL.
    next_from := least(v_first_scanned_seq, v_last_seq + 1);
    next_block_from := least(v_first_block_no,
      coalesce(pg_sequence_last_value((quote_ident({schema_literal}) || '.outbox_blocked_keys_no_seq')::regclass), 0) + 1);
    next_watch := v_watch.watch; next_watch_from := v_watch.watch_from; next_watch_due_from := v_watch.watch_due_from;
    next_unclaimable_rows := greatest(cardinality(v_busy_keys), cardinality(v_batch));
    next_due_us := {schema}.outbox_us_until_v1(v_first_due_at);
    if v_batch = '{}' then
      outcome := case when v_busy_keys = '{}' then 'Empty' else 'Held' end;
      return next; return;
    end if;

    -- 7. Record the claim with one lease for the whole batch, and return its events.
    insert into {schema}.outbox_claims (token, queue, relay, lease_until, task_count, seq_from, seq_to)
    values (p_token, p_queue, p_relay, now() + p_lease_ms * interval '1 ms', cardinality(v_batch),
      v_batch_seqs[1], v_batch_seqs[cardinality(v_batch)]);
    return query
      update {schema}.outbox_tasks set status = 'PROCESSING', claim_token = p_token, updated_at = now()
      where ctid = any(v_batch) and status = 'PENDING' and queue = p_queue
      returning seq, ctid, id, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers,
        destination, created_at, retry_count, max_retries, lost_count, priority, false,
        'Rows'::text, cardinality(v_batch), next_due_us, next_from, next_block_from,
        next_watch, next_watch_from, next_watch_due_from, next_unclaimable_rows;
    get diagnostics v_claimed_count = row_count;
    if v_claimed_count <> cardinality(v_batch) then
      raise exception 'rows changed during the claim: could claim only % of % rows', v_claimed_count, cardinality(v_batch)
        using errcode = '40001';
    end if;
    return;
  end claim;
  outcome := 'Declined';
  return next;
end $outbox$;

-- Claims a batch of events from an ordered queue, or selects jobs from it. The events of one key (aggregate_type and
-- aggregate_id) must be delivered in seq order, so a claim skips every key that has an event in flight.
--
-- The claim functions use these terms:
--   ready row       Its available_at is NULL. Ready rows are scanned in seq order.
--   due row         Its available_at has passed. It was delayed, or is to be retried. Due rows are scanned by that time.
--   blocking event  An event that failed, or a running job. The later rows of its key have to wait for it.
--   block           The key's row in outbox_blocked_keys, whose hold_after is the seq of the blocking event. When that
--                   event is resolved, the block is `released`, and the key is unblocked. Its follow_from is the seq from which to search for
--                   followers. Its `no` comes from a sequence, orders the blocks, and is renewed to move a block to the back.
--   follower        A row that had to wait. A claim parks it by setting available_at to infinity, so that scans skip it.
--   settle, sweep   A settle records the results of a claim. A sweep requeues the events of claims whose lease has expired, and
--                   adds 1 to their lost_count.
--   window          The maximum number of ready rows that one scan reads. It applies separately to due rows.
--   cursor          The positions at which the next scans start, which lets them skip dead index entries.
--
-- Parameters:
--   p_token, p_relay, p_lease_ms  The token, owner and lease of the new claim. A NULL p_lease_ms selects jobs.
--   p_turn                        The kind of row that goes first: due, follower or ready. In the turn `retry`, due rows go
--                                 first too, starting with the retries that other due rows hide.
--   p_limit, p_bytes              The queue's batch size, in rows and in payload bytes.
--   p_rows, p_key_rows            The maximum number of rows in this claim, in total and per key.
--   p_window                      The first window: p_limit plus the held_rows of the previous claim.
--   p_failed_blocks               Whether a dead letter is a blocking event.
--   p_full                        Whether to ignore the cursor and scan from the beginning.
--   p_from, p_due_from,           The cursor for ready rows (seq), due rows (available_at) and blocks (no). The caller
--   p_block_from                  passes the previous claim's next_* columns, or at first 0, -infinity and 0.
--   p_watch, p_watch_from,        The rest of the cursor, at first empty: the transactions that were open during the
--   p_watch_due_from              previous claim, and for each of them the positions to rescan from when it has ended.
--   p_retry_from                  The position of outbox_find_retries_v1: the last next_retry_from that was not NULL.
--
-- The first row of the result has the outcome:
--   Rows     The claimed events follow, unsorted, because a sort would copy every payload. Of jobs, only event_ctid is
--            returned, which the caller passes to outbox_lease_jobs_v2 in the same transaction. For a large claim, the
--            outcome can be Locations instead: see the last stage.
--   Empty    There is nothing to claim. next_due_us is the time until the next row is due. For jobs, it is NULL if that
--            is more than two seconds.
--   Held     The remaining rows wait for events in flight, or for next_due_us because of the queue's limits.
--   Busy     Nothing was claimed, but another attempt may succeed at once.
--   Paused   The queue is paused.
--   Unknown  The queue is not registered.
-- If next_from is NULL, the caller keeps its cursor. `more` is true if further rows may be claimable, held_rows estimates
-- how many unclaimable rows the next scan will read first, and `missed` counts the rows that only p_full has found.
create or replace function {schema}.outbox_claim_v3(
    p_queue text, p_token bigint, p_relay text, p_lease_ms bigint, p_limit int, p_bytes bigint,
    p_full boolean, p_from bigint, p_due_from timestamptz,
    p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamptz[], p_block_from bigint, p_failed_blocks boolean,
    p_window int, p_rows int, p_key_rows int, p_retry_from timestamptz, p_turn text)
  returns table (
    outcome text, next_from bigint, next_due_from timestamptz,
    next_watch xid8[], next_watch_from bigint[], next_watch_due_from timestamptz[], next_block_from bigint,
    next_retry_from timestamptz, next_due_us bigint, made_at timestamptz, missed bigint, held_rows bigint, more boolean,
    event_seq bigint, event_ctid tid, event_id uuid, event_aggregate_type text, event_aggregate_id text,
    event_event_type text, event_payload json, event_payload_bytes bytea, event_content_type text, event_headers json,
    event_destination text, event_created_at timestamptz, event_retry_count int, event_max_retries int,
    event_lost_count int, event_priority smallint, event_is_hold boolean)
  language plpgsql
  -- The stages inherit these settings, which leave the planner only the intended indexes. Otherwise a LIMIT parameter can
  -- cause a sequential scan, and a plan made while no row was parked reads all parked rows to find the due ones.
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_sort = off set jit = off
  set work_mem = '32MB' -- A larger result spills to disk.
as $outbox$
declare
  v_queue record;
  v_plan record;
  v_blocks {schema}.outbox_blocked_keys[];
  v_last_block_no bigint;
  v_selection record; -- outbox_claim_scan_v1 describes the fields.
  v_watch record;
  v_retries tid[];
  v_batch tid[];
  v_changed_since timestamptz;
  v_keys_changed boolean;
  v_selected_count int;
  v_claimed_count int;
begin
  -- Stage 1: lock the queue. Every later statement has a newer snapshot, and sees the work of the previous lock holder.
  v_queue := {schema}.outbox_claim_lock_queue_v1(p_queue, p_rows);
  if v_queue.refusal is not null then outcome := v_queue.refusal; return next; return; end if;

  -- Stage 2: plan the scan, and reset the cursor if the table was truncated with RESTART IDENTITY or the clock was set back.
  v_plan := {schema}.outbox_claim_plan_v1(p_turn, p_window, is_jobs => p_lease_ms is null, is_full_scan => p_full,
    batch_size => p_limit, max_rows => v_queue.max_rows, max_key_rows => p_key_rows, max_bytes => p_bytes);
  if p_from > v_queue.last_seq + 1 then p_from := 0; p_due_from := '-infinity'; p_block_from := 0; end if;
  if p_due_from > now() then p_due_from := '-infinity'; end if;
  if p_full then p_block_from := 0; end if;

  -- Stage 3: load the blocks. Only the holder of the queue lock creates or ends one.
  select case when is_called then last_value else 0 end, array(
    select block from {schema}.outbox_blocked_keys block
    where queue = p_queue and no > 0 and no >= p_block_from order by no limit v_plan.max_loaded_blocks + 1)
  into v_last_block_no, v_blocks from {schema}.outbox_blocked_keys_no_seq;
  -- After logical replication, the sequence can be behind the numbers of existing blocks. New blocks must still be found.
  next_block_from := least(v_blocks[1].no, v_last_block_no + 1);

  -- Stage 4: select the batch. The general path also parks the rows that have to wait.
  if v_plan.allows_fast_path and p_from > 0 and cardinality(v_blocks) <= v_plan.max_loaded_blocks then
    v_selection := {schema}.outbox_claim_fast_path_v2(p_queue, v_plan, p_from, p_due_from, p_watch_from, p_watch_due_from, v_blocks);
  end if;
  if v_selection is null then
    if v_plan.turn = 'due' then
      select * into v_retries, next_retry_from
      from {schema}.outbox_find_retries_v1(p_queue, p_due_from, p_retry_from, v_plan.batch_size, p_from);
    end if;
    v_selection := {schema}.outbox_claim_general_path_v1(p_queue, v_plan, p_from, p_due_from,
      p_watch, p_watch_from, p_watch_due_from, p_block_from, v_blocks, v_last_block_no, p_failed_blocks, v_retries);
    if v_selection.is_stale then outcome := 'Busy'; return next; return; end if;
  end if;
  v_batch := v_selection.batch;

  -- Stage 5: advance the cursor. A seq above last_seq may belong to a newer transaction, which the cursor does not watch.
  next_from := least(v_selection.next_from, v_queue.last_seq + 1);
  next_due_from := v_selection.next_due_from;
  held_rows := v_selection.held_rows;
  v_watch := {schema}.outbox_claim_watch_list_v2(
    v_selection.scan_snapshot, p_from, p_due_from, p_watch, p_watch_from, p_watch_due_from);
  next_watch := v_watch.watch; next_watch_from := v_watch.watch_from; next_watch_due_from := v_watch.watch_due_from;

  -- Stage 6: apply changes made with plain SQL. Checking after the scan finds every change that the scan could see.
  v_changed_since := case when p_full then '-infinity' else v_selection.scan_due_from end;
  v_keys_changed := {schema}.outbox_has_changed_keys_v1(p_queue, v_changed_since);
  if v_keys_changed then v_batch := {schema}.outbox_claim_apply_changes_v1(p_queue, v_changed_since, v_batch); end if;

  -- Stage 7: stop if there is nothing to claim, or if the queue's limits admit nothing.
  if v_batch is null then
    if v_selection.should_retry or v_keys_changed then
      outcome := 'Busy'; next_from := null; next_due_from := null;
    elsif v_selection.has_waiting_keys then
      outcome := 'Held';
    else
      outcome := 'Empty'; next_due_us := {schema}.outbox_next_due_us_v1(p_queue, v_plan.is_jobs);
    end if;
    return next; return;
  end if;
  if v_queue.admitted = 0 then outcome := 'Held'; next_due_us := v_queue.wait_us; return next; return; end if;

  -- Stage 8: skip rows that another transaction has locked. The check adds a tenth to the cost of a claim, so it runs only
  -- if the scan saw a sign of a lock. If a row is locked after the scan, lock_timeout ends this claim.
  if v_selection.may_be_locked then
    v_selected_count := cardinality(v_batch);
    if not v_plan.is_jobs then
      v_batch := {schema}.outbox_claim_unlocked_v1(p_queue, v_batch);
    else
      v_batch := {schema}.outbox_claim_unlocked_jobs_v1(v_batch, v_selected_count);
      -- A worker may want just one job. If that job is locked, take the job of another key.
      if v_batch is null and not v_keys_changed then
        v_batch := {schema}.outbox_claim_unlocked_jobs_v1(v_selection.claimable_jobs, 1);
      end if;
    end if;
    if v_batch is null then outcome := 'Busy'; next_from := null; next_due_from := null; return next; return; end if;
    if cardinality(v_batch) < v_selected_count then -- The next claim must read the skipped rows again.
      next_from := v_selection.scan_from; next_due_from := v_selection.scan_due_from;
    end if;
  end if;

  -- Stage 9: record the claim, and return its rows.
  if v_queue.is_limited then perform {schema}.outbox_spend_tokens_v1(p_queue, cardinality(v_batch)); end if;
  outcome := 'Rows'; made_at := clock_timestamp(); missed := v_selection.missed_count;
  more := v_selection.has_more or v_selection.claimable_count > cardinality(v_batch) or v_keys_changed;
  return next;
  if v_plan.is_jobs then
    if v_selection.job_backlog is not null then
      perform {schema}.outbox_claim_park_jobs_v1(p_queue, v_selection.job_backlog, v_batch);
    end if;
    outcome := null;
    foreach event_ctid in array v_batch loop return next; end loop;
    return;
  end if;
  insert into {schema}.outbox_claims (token, queue, relay, lease_until, task_count, seq_from, seq_to)
  values (p_token, p_queue, p_relay, now() + p_lease_ms * interval '1 ms', cardinality(v_batch),
    v_selection.first_ready_seq, v_selection.last_ready_seq);
  -- For a caller that reads large claims after the commit, one row replaces the events. It has their ctids as a binary tid[].
  if cardinality(v_batch) > 16 and current_setting('outbox.reads_after_commit', true) = 'on' then
    outcome := 'Locations'; event_is_hold := v_selection.blocking_seqs is not null;
    event_payload_bytes := array_send({schema}.outbox_mark_claimed_v1(p_queue, p_token, v_batch));
    return next; return;
  end if;
  return query
    update {schema}.outbox_tasks set status = 'PROCESSING', claim_token = p_token, updated_at = now()
    where ctid = any(v_batch) and status = 'PENDING' and queue = p_queue
    returning null::text, null::bigint, null::timestamptz, null::xid8[], null::bigint[], null::timestamptz[],
      null::bigint, null::timestamptz, null::bigint, null::timestamptz, null::bigint, null::bigint, null::boolean,
      seq, ctid, id, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type, headers,
      destination, created_at, retry_count, max_retries, lost_count, 0::smallint,
      coalesce(seq = any(v_selection.blocking_seqs), false); -- event_is_hold: settling this event unblocks its key.
  get diagnostics v_claimed_count = row_count;
  if v_claimed_count <> cardinality(v_batch) then
    raise exception 'rows changed during the claim: could claim only % of % rows', v_claimed_count, cardinality(v_batch)
      using errcode = '40001';
  end if;
end $outbox$;

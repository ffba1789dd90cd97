-- The general claim: claims a batch of events, or selects jobs, from an ordered or unordered queue. Read the much simpler
-- outbox_claim_few_events_v1 first. README.md in this folder defines the terms. The result is always one row. The caller reads
-- events with outbox_read_claim_v1, and passes jobs to outbox_lease_jobs_v3 in the same transaction.
create or replace function {schema}.outbox_claim_v4(
    p_queue text,
    p_is_ordered boolean,     -- The ordering that the caller is configured with. If the queue had another, claims convert its blocks.
    p_is_jobs boolean,
    p_failed_blocks boolean,  -- Whether a dead letter is a blocking event.
    p_token bigint,           -- The token, owner and lease of the new row in outbox_claims. Jobs do not use these three.
    p_relay text,
    p_lease_ms bigint,
    p_turn text,              -- The kind of row that goes first: ready, due, retry or follower.
    p_batch_size int,         -- The size of a full batch, which is at least p_max_rows. An ordered queue sizes its scans by it.
    p_max_rows int,           -- The maximum number of rows in this claim.
    p_max_key_rows int,       -- The maximum number of rows per key, in an ordered queue. See outbox_claim_plan_v1.
    p_max_bytes bigint,       -- The maximum size of all payloads together. The first row always fits.
    p_is_full_scan boolean,   -- Whether this is a safety scan, which reads everything before the cursor too.
    -- The cursor, which outbox_claim_check_cursor_v1 describes. The caller passes the next_ columns of an earlier claim.
    p_epoch text, p_from bigint, p_due_from timestamptz, p_block_from bigint, p_search_from jsonb,
    p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamptz[], p_unclaimable_rows bigint,

    -- Rows     Events were claimed. Jobs were only selected, so the caller must lease them or roll back.
    -- Empty    There is nothing to claim until a row is inserted or due, or a blocked key is unblocked.
    -- Held     There is nothing to claim, but rows in flight may be requeued or let others follow at any time.
    -- Limited  The queue's rate limit or max_in_flight admits nothing.
    -- Busy     Another attempt may succeed at once. This one met a lock or a concurrent change, or only parked rows,
    --          converted blocks or searched for a hidden key.
    -- Paused   The queue is paused.
    -- Unknown  The queue is not registered.
    out outcome text,
    out locations tid[],      -- Rows: the ctids that the rows have now, in any order.
    out blocks_keys boolean,  -- Rows: whether any of them was a blocking event before this claim.
    out made_at timestamptz,  -- Rows: the time of the claim.
    -- Rows and Held: true if further rows may be claimable, and false if none is left. NULL means that the remaining events wait
    -- for rows in flight, or that nothing is known about the remaining jobs.
    out more boolean,
    out missed bigint,        -- Rows: how many rows a safety scan found before the cursor.
    out next_due_us bigint,   -- If no claimable row is left: the result of outbox_next_due_us_v1. Jobs get it only with Empty.
    out limit_wait_us bigint, -- Limited: the time until the rate limit admits rows, or 0 at max_in_flight.
    -- The new cursor. After Paused, Unknown and most cases of Busy, all of these are NULL, and the caller keeps its own.
    out next_epoch text, out next_from bigint, out next_due_from timestamptz, out next_block_from bigint,
    out next_search_from jsonb, out next_watch xid8[], out next_watch_from bigint[], out next_watch_due_from timestamptz[],
    out next_unclaimable_rows bigint)
  language plpgsql
  -- The helpers inherit these settings, which leave the planner only the intended indexes. Otherwise a LIMIT parameter can
  -- cause a sequential scan, and a plan made while no row was parked reads all parked rows to find the due ones.
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_sort = off set jit = off
  set work_mem = '32MB' -- A larger scan spills to disk.
as $outbox$
declare
  -- The commit need not wait for the disk, because a claim that a crash undoes is simply made again. A SET clause on the function
  -- would be reverted before the commit. An assignment is much faster than PERFORM, which starts a query.
  v_ignored text := set_config('synchronous_commit', 'off', true);
  v_cursor record;
  v_queue record;
  v_admitted_rows int := p_max_rows;
  v_wait_us bigint;
  v_selection record; -- outbox_claim_select_ordered_v1 describes the fields.
  v_watch record;
begin
  -- Stage 1: check the cursor. This reads the last assigned seq, which must happen before the transaction has an id.
  v_cursor := {schema}.outbox_claim_check_cursor_v1(p_is_full_scan, p_epoch, p_from, p_due_from, p_block_from, p_search_from,
    p_watch, p_watch_from, p_watch_due_from, p_unclaimable_rows);

  -- Stage 2: check the queue. Claims of an ordered queue lock it, and so run one at a time.
  if p_is_ordered then
    v_queue := {schema}.outbox_claim_lock_queue_v1(p_queue);
  else
    v_queue := {schema}.outbox_claim_check_queue_v1(p_queue, p_is_jobs, v_cursor);
  end if;
  if v_queue.refusal is not null then outcome := v_queue.refusal; return; end if;
  -- Take a transaction id before the scan's snapshot. Every seq up to v_cursor.last_seq was then assigned to a transaction with a
  -- lower id, which the scan either sees or adds to the watch list. The trigger outbox_xid_first and the sequence's CACHE 1 ensure
  -- that, by giving a producer its id before its first seq.
  v_ignored := pg_current_xact_id();

  -- Stage 3: apply the queue's limits. Scan for a row even if none is admitted, so that an empty queue is reported as empty.
  if v_queue.is_limited then
    select * into v_admitted_rows, v_wait_us from {schema}.outbox_admit_v1(p_queue, p_max_rows);
    p_max_rows := greatest(v_admitted_rows, 1);
  end if;

  -- Stage 4: select the batch.
  if p_is_ordered then
    v_selection := {schema}.outbox_claim_select_ordered_v1(p_queue, p_is_jobs, v_cursor, p_turn, p_max_rows, p_max_bytes,
      v_admitted_rows > 0, p_batch_size, p_max_key_rows, p_failed_blocks);
  else
    v_selection := {schema}.outbox_claim_select_unordered_v1(p_queue, p_is_jobs, v_cursor, p_turn, p_max_rows, p_max_bytes,
      v_admitted_rows > 0, v_queue);
  end if;

  -- Stage 5: advance the cursor. A seq above last_seq may belong to a newer transaction, which the cursor does not watch.
  if v_selection.has_new_cursor then
    v_watch := {schema}.outbox_watch_list_v1(v_selection.scan_snapshot,
      v_cursor.seq_from, v_cursor.due_from, v_cursor.watch, v_cursor.watch_from, v_cursor.watch_due_from);
    next_watch := v_watch.watch; next_watch_from := v_watch.watch_from; next_watch_due_from := v_watch.watch_due_from;
    next_epoch := v_cursor.epoch;
    next_from := least(v_selection.next_from, v_cursor.last_seq + 1); -- LEAST ignores NULL.
    next_due_from := v_selection.next_due_from;
    next_block_from := v_selection.next_block_from;
    next_search_from := v_selection.next_search_from;
    next_unclaimable_rows := v_selection.unclaimable_rows;
  end if;

  -- Stage 6: report the outcome, and stop if there is no batch.
  outcome := v_selection.outcome; more := v_selection.more;
  if outcome = 'Empty' or not p_is_jobs and outcome in ('Rows', 'Held') and more is not true then
    next_due_us := {schema}.outbox_next_due_us_v1(p_queue, p_is_jobs);
  end if;
  if outcome = 'Limited' then limit_wait_us := v_wait_us; end if;
  if outcome <> 'Rows' then return; end if;

  -- Stage 7: record the claim. For jobs, outbox_lease_jobs_v3 does that.
  locations := v_selection.batch; blocks_keys := v_selection.blocks_keys; made_at := clock_timestamp();
  missed := v_selection.missed;
  if v_queue.is_limited then perform {schema}.outbox_spend_tokens_v1(p_queue, cardinality(locations)); end if;
  if p_is_jobs then return; end if;
  -- No index covers claim_token, so a sweep finds ready rows by this range of seq values, and the others by their available_at.
  insert into {schema}.outbox_claims (token, queue, relay, lease_until, task_count, seq_from, seq_to)
  values (p_token, p_queue, p_relay, now() + p_lease_ms * interval '1 ms', cardinality(locations),
    v_selection.first_ready_seq, v_selection.last_ready_seq);
  with claimed as (
    update {schema}.outbox_tasks set status = 'PROCESSING', claim_token = p_token, updated_at = now()
    where ctid = any(v_selection.batch) and status = 'PENDING' and queue = p_queue returning ctid)
  select coalesce(array_agg(ctid), '{}') into locations from claimed;
  if cardinality(locations) <> cardinality(v_selection.batch) then
    raise exception 'rows changed during the claim: could claim only % of % rows',
      cardinality(locations), cardinality(v_selection.batch) using errcode = '40001';
  end if;
end $outbox$;

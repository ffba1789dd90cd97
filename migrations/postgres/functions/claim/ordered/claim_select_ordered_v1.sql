-- Internal. Stage 4 of outbox_claim_v4 for an ordered queue, whose lock the caller holds. The rows of one key must be delivered in
-- seq order, so the batch has no key that has a row in flight. p_is_admitted is false if the queue's limits admit nothing.
create or replace function {schema}.outbox_claim_select_ordered_v1(
    p_queue text, p_is_jobs boolean, p_cursor record, p_turn text, p_max_rows int, p_max_bytes bigint, p_is_admitted boolean,
    p_batch_size int, p_max_key_rows int, p_failed_blocks boolean,
    -- The result is a selection. outbox_claim_v4 describes the fields that have no comment here.
    out outcome text,
    out batch tid[],               -- The rows to claim, if the outcome is Rows.
    out first_ready_seq bigint,    -- The range of the batch's ready rows.
    out last_ready_seq bigint,
    out blocks_keys boolean,
    out more boolean,
    out missed bigint,
    out has_new_cursor boolean,    -- Whether the fields below are valid.
    out scan_snapshot pg_snapshot, -- The snapshot of the scan, which lists the transactions to watch.
    out next_from bigint,          -- The seq that the cursor must not pass, or NULL if the scan found no such row.
    out next_due_from timestamptz,
    out next_block_from bigint,
    out next_search_from jsonb,
    out unclaimable_rows bigint)
  language plpgsql
as $outbox$
declare
  v_plan record := {schema}.outbox_claim_plan_v1(
    p_is_jobs, p_batch_size, p_max_rows, p_max_key_rows, p_max_bytes, p_turn, p_cursor.unclaimable_rows);
  v_first_block_no bigint;
  v_last_block_no bigint;
  v_urgent_due_jobs tid[];
  v_retries tid[];
  v_scan record; -- outbox_claim_scan_v1 describes the fields.
  v_is_searching boolean := false;
  v_changed_since timestamptz;
  v_keys_changed boolean;
begin
  -- 1. Advance the cursor for blocks. Only the holder of the queue lock creates or ends a block. After logical replication, the
  -- sequence can be behind the numbers of existing blocks, and new blocks must still be found.
  select case when is_called then last_value else 0 end,
    (select no from {schema}.outbox_blocked_keys where queue = p_queue and no > 0 and no >= p_cursor.block_from order by no limit 1)
  into v_last_block_no, v_first_block_no from {schema}.outbox_blocked_keys_no_seq;
  next_block_from := least(v_first_block_no, v_last_block_no + 1);
  p_cursor.block_from := next_block_from; next_search_from := p_cursor.search_from;

  -- 2. Scan. Urgent jobs get a batch of their own. The general path also parks the rows that have to wait.
  if not p_is_jobs and not p_cursor.is_full_scan and p_cursor.seq_from > 0 then
    v_scan := {schema}.outbox_claim_fast_path_v1(p_queue, v_plan, p_cursor, v_first_block_no is not null);
  end if;
  if v_scan is null and v_plan.turn = 'due' then
    select * into next_search_from, v_retries
    from {schema}.outbox_find_due_rows_v1(p_queue, 'retry', v_plan.batch_size, p_cursor.due_from, next_search_from);
  end if;
  if p_is_jobs and p_is_admitted then
    -- Due ones get the turn of retries, and that of followers if no key is unblocked. Failing jobs therefore starve no other kind.
    if p_turn = 'retry' or p_turn = 'follower' and (
        select no from {schema}.outbox_blocked_keys where queue = p_queue and no >= next_block_from and released
        order by no limit 1) is null then
      select * into next_search_from, v_urgent_due_jobs
      from {schema}.outbox_find_due_rows_v1(p_queue, 'urgent job', p_max_rows, p_cursor.due_from, next_search_from);
    end if;
    -- Usually no job is urgent, and this check costs much less than a selection.
    if v_urgent_due_jobs is not null or (
        select seq from {schema}.outbox_tasks
        where queue = p_queue and settled_at is null and available_at is null
          and priority > 0 and aggregate_type = 'outbox-job' and {schema}.outbox_has_urgent_jobs_index_v1()
          and seq >= (select case when p_cursor.is_full_scan then 0 else scan_from end from {schema}.outbox_scan_start_v1(
            p_cursor.seq_from, p_cursor.due_from, p_cursor.watch, p_cursor.watch_from, p_cursor.watch_due_from))
        order by -priority, seq limit 1) is not null then
      v_scan := {schema}.outbox_claim_urgent_jobs_v1(p_queue, v_plan, p_cursor, v_urgent_due_jobs,
        p_retries => case when p_turn = 'retry' then v_retries end);
      if v_scan.batch is null then v_scan := null; end if;
    end if;
  end if;
  if v_scan is null then
    p_cursor.search_from := next_search_from;
    v_scan := {schema}.outbox_claim_general_path_v1(p_queue, v_plan, p_cursor, v_retries, v_first_block_no is not null, p_failed_blocks);
    if v_scan.is_stale then outcome := 'Busy'; has_new_cursor := false; return; end if;
    if v_last_block_no - v_first_block_no > v_plan.max_block_age then
      perform {schema}.outbox_claim_renumber_blocks_v1(p_queue, p_is_jobs, v_first_block_no);
    end if;
  end if;
  if not p_is_jobs then next_search_from := v_scan.search_from; v_is_searching := v_scan.is_searching; end if;
  batch := v_scan.batch; first_ready_seq := v_scan.first_ready_seq; last_ready_seq := v_scan.last_ready_seq;
  blocks_keys := v_scan.blocks_keys; missed := v_scan.missed_count; scan_snapshot := v_scan.scan_snapshot;
  next_from := v_scan.next_from; next_due_from := v_scan.next_due_from; unclaimable_rows := v_scan.unclaimable_rows;

  -- 3. Apply changes made with plain SQL. Checking after the scan finds every change that the scan could see.
  v_changed_since := case when p_cursor.is_full_scan then '-infinity' else v_scan.scan_due_from end;
  v_keys_changed := {schema}.outbox_has_changed_keys_v1(p_queue, v_changed_since);
  if v_keys_changed then batch := {schema}.outbox_claim_apply_changes_v1(p_queue, v_changed_since, batch); end if;

  -- 4. Decide the outcome.
  outcome := case
    when batch is not null then case when p_is_admitted then 'Rows' else 'Limited' end
    when v_scan.should_retry or v_keys_changed or v_is_searching then 'Busy'
    when v_scan.has_waiting_keys then 'Held'
    else 'Empty' end;
  has_new_cursor := batch is not null or not (v_scan.should_retry or v_keys_changed);
  if p_is_jobs and outcome = 'Rows' or not (v_scan.leaves_rows or v_scan.should_retry or v_scan.has_more) then more := false; end if;
  if outcome <> 'Rows' then return; end if;
  if v_scan.has_more or v_scan.claimable_count > cardinality(batch) or v_keys_changed then more := true; end if;

  -- 5. Park the backlog behind the selected jobs. The conditions are separate because the fast path returns no job_backlog.
  if p_is_jobs then
    if v_scan.job_backlog is not null then perform {schema}.outbox_claim_park_jobs_v1(p_queue, v_scan.job_backlog, batch); end if;
  end if;
end $outbox$;

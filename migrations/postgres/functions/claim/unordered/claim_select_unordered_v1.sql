-- Internal. Stage 4 of outbox_claim_v4 for an unordered queue, in which a retried row holds up no other rows. It selects and locks
-- the batch. p_state is the result of outbox_claim_check_queue_v1. outbox_claim_select_ordered_v1 describes the result.
create or replace function {schema}.outbox_claim_select_unordered_v1(
    p_queue text, p_is_jobs boolean, p_cursor record, p_turn text, p_max_rows int, p_max_bytes bigint, p_is_admitted boolean,
    p_state record,
    out outcome text, out batch tid[], out first_ready_seq bigint, out last_ready_seq bigint, out blocks_keys boolean,
    out more boolean, out missed bigint, out has_new_cursor boolean, out scan_snapshot pg_snapshot, out next_from bigint,
    out next_due_from timestamptz, out next_block_from bigint, out next_search_from jsonb, out unclaimable_rows bigint)
  language plpgsql
as $outbox$
declare
  v_retries tid[];
  v_scan record; -- outbox_claim_unordered_scan_v1 describes the fields.
begin
  -- 1. Scan. If the queue's limits admit nothing, no key must lose its turn, so a plain scan looks for a row.
  next_block_from := p_state.next_block_from;
  p_cursor.block_from := next_block_from;
  if p_turn = 'retry' then
    select * into p_cursor.search_from, v_retries
    from {schema}.outbox_find_due_rows_v1(p_queue, 'retry', (p_max_rows + 1) / 2, p_cursor.due_from, p_cursor.search_from);
  end if;
  if p_is_admitted and (p_state.max_per_key is not null or p_state.has_blocks) then
    v_scan := {schema}.outbox_claim_per_key_v1(
      p_queue, p_is_jobs, p_cursor, p_turn, p_max_rows, p_max_bytes, v_retries, p_state.max_per_key);
  else
    v_scan := {schema}.outbox_claim_unordered_scan_v1(p_queue, p_cursor, p_turn, v_retries, p_max_rows, p_max_bytes,
      p_max_weight => p_max_rows);
  end if;
  batch := v_scan.batch; first_ready_seq := v_scan.first_ready_seq; last_ready_seq := v_scan.last_ready_seq;
  blocks_keys := false; missed := v_scan.missed_count; has_new_cursor := true; scan_snapshot := v_scan.scan_snapshot;
  next_from := v_scan.first_unsettled_seq; next_due_from := coalesce(v_scan.first_due_at, now()); unclaimable_rows := 0;
  next_search_from := v_scan.next_search_from;

  -- 2. Decide the outcome.
  if batch is not null then
    outcome := case when p_is_admitted then 'Rows' else 'Limited' end;
  elsif v_scan.should_retry then
    outcome := 'Busy';
  elsif p_state.has_blocks then
    outcome := case when p_is_admitted then 'Held' else 'Limited' end;
  elsif v_scan.first_due_at is not null or exists (
      select from {schema}.outbox_tasks
      where queue = p_queue and seq >= v_scan.scan_from and settled_at is null and available_at is null and status = 'PENDING') then
    -- Other claims or an application have locked the remaining rows. Under a limit per key, they usually wait for a slot.
    outcome := case when p_state.max_per_key is null then 'Busy' else 'Held' end; has_new_cursor := outcome = 'Held';
  elsif not p_is_jobs and exists (select from {schema}.outbox_claims where queue = p_queue and job_id is null) then
    outcome := 'Held'; more := false;
  else
    outcome := 'Empty';
  end if;
  if outcome <> 'Rows' then return; end if;

  -- 3. Find out whether rows are left. Looking past a full batch would slow a drain down, so only small claims do that. A relay
  -- makes those to probe a failing sink.
  if p_state.has_blocks or not p_is_jobs and cardinality(batch) = p_max_rows and p_max_rows > 16 then
    more := true;
  elsif p_is_jobs then
    -- No job is left if nothing was due, and the batch reaches from the first ready row to the newest one.
    if p_state.max_per_key is null and v_scan.first_due_at is null and p_cursor.last_seq - next_from < cardinality(batch) then
      more := false;
    end if;
  else
    -- Unless the batch is full, the scan has left only locked rows. Any others are newer than the scan, and wake the relay.
    select count(*) > p_max_rows or count(*) filter (where may_be_locked) > cardinality(batch) into more from (
      (select xmax <> 0 as may_be_locked from {schema}.outbox_tasks
        where queue = p_queue and seq >= next_from and settled_at is null and available_at is null and status = 'PENDING'
        order by seq limit p_max_rows + 1)
      union all
      (select xmax <> 0 from {schema}.outbox_tasks
        where queue = p_queue and settled_at is null and available_at < 'infinity'
          and available_at >= v_scan.first_due_at and available_at <= now() and status = 'PENDING'
        order by available_at, seq limit p_max_rows + 1)) claimable;
    -- Leave this transaction's id in the queue's xmax, as an ordered claim does. Other relays then skip their periodic claims.
    if not more then perform from {schema}.outbox_queues where queue = p_queue for update skip locked; end if;
  end if;
end $outbox$;

-- Settles a claim: stores the outcome of each of its events, and deletes the claim. Relays call this after they have published a
-- batch, and outbox_settle_part_v1, outbox_settle_job_v1 and outbox_release_claims_v1 build on it. Returns the number of settled
-- rows, or -1 if the claim no longer exists, in which case another relay may own the rows.
--
-- The arguments must account for every row of the claim. Otherwise the function raises SQLSTATE 40001, and the relay looks the
-- rows up by id and tries again. Rows are identified by both location (ctid) and id, because two rows of a claim can swap
-- locations if another transaction updates them, or CLUSTER or VACUUM FULL moves them.
--
-- The ids are compared with `is true`, which keeps the planner from using the primary key. A plan that is
-- cached while the table is nearly empty would otherwise read that whole index.
--
--   p_queue, p_token    The queue and the claim.
--   p_ordered           True if the queue is ordered.
--   p_keep              True to keep delivered rows as PUBLISHED, and false to delete them.
--   p_failed_blocks     True under on_failed = "block". outbox_failed_blocks_v1 has the exceptions.
--   p_block_from        The claim's next_block_from, which is the lowest `no` to search in outbox_blocked_keys.
--   p_done_types, p_done_ids, p_done_seqs
--                       The ordering key and seq of each resolved event that the claim reported as blocking its key. These keys are
--                       unblocked. The parked events of an already unblocked key are not listed, so they need no queue lock.
--   p_gone              The number of the claim's rows that the caller has looked up by id and not found.
--   p_ok, p_ok_ids, p_receipts
--                       The delivered rows. Their ids and receipts are needed only if p_keep is true.
--   p_back, p_back_ids  The rows to requeue without counting an attempt.
--   p_bad, p_bad_ids, p_kind, p_delay_ms, p_error
--                       The rows whose delivery failed, each with its delay and error. p_kind is R (retry), H (snooze),
--                       L (snooze in an endpoint's line) or F (dead letter). A snooze does not count as an attempt. The delay
--                       of L counts from 1970, and so is the line's id.
create or replace function {schema}.outbox_settle_v2(
    p_queue text, p_token bigint, p_ordered boolean, p_keep boolean, p_failed_blocks boolean, p_block_from bigint,
    p_done_types text[], p_done_ids text[], p_done_seqs bigint[], p_gone int, p_ok tid[], p_ok_ids uuid[], p_receipts text[],
    p_back tid[], p_back_ids uuid[], p_bad tid[], p_bad_ids uuid[], p_kind text[], p_delay_ms bigint[], p_error text[])
  returns int language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set jit = off
as $outbox$
declare
  v_claimed_count int; v_row_count int; v_settled_count int := 0;
  v_attempt_seqs bigint[]; v_attempt_errors text[];
  -- Commit asynchronously. A SET clause on the function would have no effect, because it is reverted before the commit.
  v_ignored text := set_config('synchronous_commit', 'off', true);
begin
  -- Deleting the claim is the fencing check: only one settle or sweep can delete it. This also gives this transaction its id
  -- before any available_at is set from the clock, which lets the relays' scan cursors track the transaction.
  delete from {schema}.outbox_claims where token = p_token returning task_count into v_claimed_count;
  if not found then return -1; end if;

  if p_ordered and (p_done_seqs <> '{}' or p_bad <> '{}' or p_back <> '{}') then
    perform from {schema}.outbox_queues where queue = p_queue for update;
    -- All claims of the queue now wait for this transaction, so it must not wait long for a row that another transaction has
    -- locked.
    perform set_config('lock_timeout', '200ms', true);
  end if;
  if p_ordered and p_done_seqs <> '{}' then
    -- Unblock the keys whose blocking event is resolved. The scalar subquery forces one index lookup per key, which a join would
    -- leave to the planner.
    update {schema}.outbox_blocked_keys set released = true
    where ctid = any(array(
      select (select b.ctid from {schema}.outbox_blocked_keys b
        where b.queue = p_queue and b.aggregate_type = resolved.key_type and b.aggregate_id = resolved.key_id
          and b.no >= p_block_from and b.hold_after = resolved.seq)
      from unnest(p_done_types, p_done_ids, p_done_seqs) resolved(key_type, key_id, seq)));
  end if;
  if p_ordered and p_bad <> '{}' then
    -- Block each key at its earliest event that will be tried again, counting the dead letters that block too.
    perform {schema}.outbox_hold_key_v1(p_queue, p_block_from, aggregate_type, aggregate_id, min(seq), min(errored.error))
    from unnest(p_bad, p_bad_ids, p_kind, p_error) errored(row_location, id, kind, error)
      join {schema}.outbox_tasks t on t.ctid = errored.row_location and (t.id = errored.id) is true
    where t.claim_token = p_token and (kind <> 'F' or {schema}.outbox_failed_blocks_v1(p_failed_blocks, aggregate_type))
    group by aggregate_type, aggregate_id;
  end if;

  if p_bad <> '{}' then
    with updated as (
      update {schema}.outbox_tasks t set
        status = case when kind = 'F' then 'FAILED' else 'PENDING' end::{schema}.outbox_status,
        retry_count = retry_count + (kind in ('R', 'F') and retry_count < 2147483647)::int, last_error = error, claim_token = null,
        updated_at = now(), held_since = case when kind in ('H', 'L') then coalesce(held_since, now()) end,
        -- Use the clock instead of now(), which is the start of the transaction. A time that is read after taking the queue lock
        -- is beyond the position that any relay's scan for due rows has reached, so no relay skips the row.
        available_at = case kind when 'F' then null
          -- Converting whole seconds keeps the result exact.
          when 'L' then to_timestamp(delay_ms / 1000) + delay_ms % 1000 * interval '1 ms'
          else clock_timestamp() + delay_ms * interval '1 ms' end,
        settled_at = case when kind = 'F' then now() end,
        failed_at = case when kind = 'F' then now() end
      from unnest(p_bad, p_bad_ids, p_kind, p_delay_ms, p_error) errored(row_location, id, kind, delay_ms, error)
      where t.ctid = errored.row_location and (t.id = errored.id) is true and claim_token = p_token
      returning seq, kind, error),
    attempts as (select array_agg(seq) as seqs, array_agg(error) as errors from updated where kind in ('R', 'F'))
    select updated_count, seqs, errors into v_row_count, v_attempt_seqs, v_attempt_errors
    from (select count(*) as updated_count from updated) counted, attempts;
    if v_attempt_seqs is not null then
      begin
        perform {schema}.outbox_note_tries_v1(v_attempt_seqs, v_attempt_errors);
      -- A failure to record the attempt history must not cause a redelivery.
      exception when others then null;
      end;
    end if;
    v_settled_count := v_settled_count + v_row_count;
  end if;
  if p_back <> '{}' then
    -- Requeue the events that were not sent. In an ordered queue, parked rows stay parked. A row that was due gets the current
    -- time, because the scan for due rows may have moved past its old time.
    update {schema}.outbox_tasks t set status = 'PENDING', claim_token = null, updated_at = now(),
      available_at = case when isfinite(available_at) or not p_ordered and available_at is not null
        then clock_timestamp() else available_at end
    from unnest(p_back, p_back_ids) requeued(row_location, id)
    where t.ctid = requeued.row_location and (t.id = requeued.id) is true and claim_token = p_token;
    get diagnostics v_row_count = row_count; v_settled_count := v_settled_count + v_row_count;
  end if;
  if p_ok <> '{}' then
    -- Comparing ids would double the cost, so two of these statements find their rows by location alone. That is safe because
    -- the delivered rows are now the only PROCESSING rows with this token: if the count matches, the rows are the right ones.
    -- The token is not enough, because the PUBLISHED rows of an earlier outbox_settle_part_v1 keep it.
    if p_keep and array_remove(p_receipts, p_receipts[1]) = '{}' then
      -- All receipts are equal, as with HTTP or a single RabbitMQ destination, so one TID scan can replace the join, which
      -- restarts a scan for every row.
      update {schema}.outbox_tasks set
        status = 'PUBLISHED', settled_at = now(), updated_at = now(), receipt = p_receipts[1],
        -- A row that was once started as a job may still have its placeholder error.
        last_error = nullif(last_error, 'no answer yet')
      where ctid = any(p_ok) and claim_token = p_token and status = 'PROCESSING';
    elsif p_keep then
      update {schema}.outbox_tasks t set
        status = 'PUBLISHED', settled_at = now(), updated_at = now(), receipt = delivered.receipt,
        -- A row that was once started as a job may still have its placeholder error.
        last_error = nullif(last_error, 'no answer yet')
      from unnest(p_ok, p_ok_ids, p_receipts) delivered(row_location, id, receipt)
      where t.ctid = delivered.row_location and (t.id = delivered.id) is true and claim_token = p_token;
    else
      delete from {schema}.outbox_tasks where ctid = any(p_ok) and claim_token = p_token and status = 'PROCESSING';
    end if;
    get diagnostics v_row_count = row_count; v_settled_count := v_settled_count + v_row_count;
  end if;

  if v_settled_count + p_gone is distinct from v_claimed_count then
    raise exception 'rows changed since they were claimed: could settle only % of % rows', v_settled_count + p_gone, v_claimed_count
      using errcode = '40001';
  end if;
  return v_settled_count;
end $outbox$;

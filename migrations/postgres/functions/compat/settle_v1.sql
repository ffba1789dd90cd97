-- Compatibility only: current relays do not call this function.
--
-- Settles a claim for relays of release b04bd5a, which identify rows only by their locations (ctids). The parameters and the
-- result are those of outbox_settle_v2 without the ids, except for p_done_holds. It has the locations of the resolved rows that
-- the claim reported as blocking their keys.
create or replace function {schema}.outbox_settle_v1(
    p_queue text, p_token bigint, p_ordered boolean, p_keep boolean, p_failed_blocks boolean, p_block_from bigint,
    p_done_holds tid[], p_gone int, p_ok tid[], p_receipts text[], p_back tid[], p_bad tid[], p_kind text[], p_delay_ms bigint[], p_error text[])
  returns int language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set jit = off
as $outbox$
declare v_claimed_count int; v_row_count int; v_settled_count int := 0;
begin
  -- Commit asynchronously. A SET clause on the function would have no effect, because it is reverted before the commit.
  perform set_config('synchronous_commit', 'off', true);
  -- Deleting the claim is the fencing check: only one settle or sweep can delete it. This also gives this transaction its id
  -- before any available_at is set from the clock, which lets the relays' scan cursors track the transaction.
  delete from {schema}.outbox_claims where token = p_token returning task_count into v_claimed_count;
  if not found then return -1; end if;

  if p_ordered and (p_done_holds <> '{}' or p_bad <> '{}' or p_back <> '{}') then
    perform from {schema}.outbox_queues where queue = p_queue for update;
    -- All claims of the queue now wait for this transaction, so it must not wait long for a row that another transaction has
    -- locked.
    perform set_config('lock_timeout', '200ms', true);
  end if;
  if p_ordered and p_done_holds <> '{}' then
    -- Unblock the keys whose blocking event is resolved. The scalar subquery forces one index lookup per key, which a join would
    -- leave to the planner.
    update {schema}.outbox_blocked_keys set released = true
    where ctid = any(array(
      select (select b.ctid from {schema}.outbox_blocked_keys b
        where b.queue = p_queue and b.aggregate_type = t.aggregate_type and b.aggregate_id = t.aggregate_id
          and b.no >= p_block_from and b.hold_after = t.seq)
      from {schema}.outbox_tasks t where t.claim_token = p_token and t.ctid = any(p_done_holds)));
  end if;
  if p_ordered and p_bad <> '{}' then
    perform {schema}.outbox_hold_key_v1(p_queue, p_block_from, aggregate_type, aggregate_id, min(seq), min(errored.error))
    from unnest(p_bad, p_kind, p_error) errored(row_location, kind, error)
      join {schema}.outbox_tasks t on t.ctid = errored.row_location
    where t.claim_token = p_token and (kind <> 'F' or p_failed_blocks) group by aggregate_type, aggregate_id;
  end if;

  if p_bad <> '{}' then
    update {schema}.outbox_tasks t set
      status = case when kind = 'F' then 'FAILED' else 'PENDING' end::{schema}.outbox_status,
      retry_count = retry_count + (kind <> 'H' and retry_count < 2147483647)::int, last_error = error, claim_token = null,
      updated_at = now(), held_since = case when kind = 'H' then coalesce(held_since, now()) end,
      -- Use the clock instead of now(), which is the start of the transaction. A time that is read after taking the queue lock is
      -- beyond the position that any relay's scan for due rows has reached, so no relay skips the row.
      available_at = case when kind = 'F' then null else clock_timestamp() + delay_ms * interval '1 ms' end,
      settled_at = case when kind = 'F' then now() end,
      failed_at = case when kind = 'F' then now() end
    from unnest(p_bad, p_kind, p_delay_ms, p_error) errored(row_location, kind, delay_ms, error)
    where t.ctid = errored.row_location and claim_token = p_token;
    get diagnostics v_row_count = row_count; v_settled_count := v_settled_count + v_row_count;
  end if;
  if p_ok <> '{}' then
    if p_keep then
      update {schema}.outbox_tasks t set
        status = 'PUBLISHED', settled_at = now(), updated_at = now(), receipt = delivered.receipt
      from unnest(p_ok, p_receipts) delivered(row_location, receipt)
      where t.ctid = delivered.row_location and claim_token = p_token;
    else
      delete from {schema}.outbox_tasks where ctid = any(p_ok) and claim_token = p_token;
    end if;
    get diagnostics v_row_count = row_count; v_settled_count := v_settled_count + v_row_count;
  end if;
  if p_back <> '{}' then
    -- Requeue the events that were not sent. In an ordered queue, parked rows stay parked. A row that was due gets the current
    -- time, because the scan for due rows may have moved past its old time.
    update {schema}.outbox_tasks set status = 'PENDING', claim_token = null, updated_at = now(),
      available_at = case when isfinite(available_at) or not p_ordered and available_at is not null
        then clock_timestamp() else available_at end
    where ctid = any(p_back) and claim_token = p_token;
    get diagnostics v_row_count = row_count; v_settled_count := v_settled_count + v_row_count;
  end if;

  if v_settled_count + p_gone <> v_claimed_count then
    raise exception 'rows changed since they were claimed: could settle only % of % rows', v_settled_count + p_gone, v_claimed_count
      using errcode = '40001';
  end if;
  return v_settled_count;
end $outbox$;

-- Recovers one expired claim of the queue: deletes the claim, returns its events to PENDING and increments their lost_count.
-- Relays and workers call this in their periodic sweep. Returns one row, or no row if no claim has expired. `recovered` is the
-- number of requeued events, and most_lost is their highest lost_count.
--
-- An event is a poison message if it was alone in the claim and its lost_count has reached its max_retries, for which
-- p_max_retries is the default. It becomes a dead letter with the error p_last_error instead, and the failed_ columns describe
-- it. outbox_failed_blocks_v1 decides whether the dead letter blocks its key.
--
-- A claim whose rows cannot be changed, for example because an application's trigger rejects the update, does not hold up the
-- other claims. The function skips it, and raises its error only if no other claim can be recovered.
create or replace function {schema}.outbox_sweep_v1(p_queue text, p_failed_blocks boolean, p_max_retries int, p_last_error text)
  returns table (swept_token bigint, swept_relay text, recovered bigint, event_types text[], most_lost int,
    failed_id uuid, failed_event_type text, failed_lost_count int)
  language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set enable_sort = off set jit = off
as $outbox$
declare
  v_claim {schema}.outbox_claims; v_rows tid[]; v_locked_count int; v_skipped_claims int := 0;
  v_poison record; v_error text;
begin
  -- A lease that ends more than its length from now comes from a clock that was ahead. Restart it, because it would keep a
  -- crashed process's rows until the clock has caught up. A job keeps its claimed_at, which must not precede the `since` of its
  -- key's row in outbox_blocked_keys.
  update {schema}.outbox_claims
  set lease_until = clock_timestamp() + coalesce(lease_ms * interval '1 ms', lease_until - claimed_at),
    claimed_at = case when job_id is null then clock_timestamp() else claimed_at end
  where token = any(array(
    select token from {schema}.outbox_claims
    where queue = p_queue and isfinite(lease_until) and isfinite(claimed_at)
      and coalesce(lease_until - lease_ms * interval '1 ms', claimed_at) > clock_timestamp()
    for update skip locked));
  for v_claim in
    select * from {schema}.outbox_claims where queue = p_queue and lease_until < clock_timestamp() for update skip locked
  loop
    -- An event that was alone in its claim may have caused the crash, and may become a dead letter below. That blocks or unblocks
    -- its key, which requires the queue lock.
    if v_claim.task_count = 1 then perform from {schema}.outbox_queues where queue = p_queue for update; end if;
    v_rows := {schema}.outbox_claimed_rows_v1(v_claim);
    -- Skip the claim if another transaction has locked one of its rows. Waiting would hold up the queue and the other claims.
    perform from {schema}.outbox_tasks where ctid = any(v_rows) and claim_token = v_claim.token for update skip locked;
    get diagnostics v_locked_count = row_count;
    if v_locked_count <> cardinality(v_rows) then v_skipped_claims := v_skipped_claims + 1; continue; end if;
    begin
      -- Deleting the claim is the fencing check: only one settle or sweep can delete it. This also gives this transaction its id
      -- before any available_at is set from the clock, which lets the relays' scan cursors track the transaction.
      delete from {schema}.outbox_claims where token = v_claim.token;

      swept_token := v_claim.token; swept_relay := v_claim.relay; recovered := 0; event_types := '{}'; most_lost := 0;
      if v_claim.task_count = 1 then
        update {schema}.outbox_tasks set status = 'FAILED', last_error = p_last_error, settled_at = now(), failed_at = now(),
          updated_at = now(), available_at = null, claim_token = null, lost_count = lost_count + (lost_count < 2147483647)::int
        where ctid = any(v_rows) and claim_token = v_claim.token and lost_count >= coalesce(max_retries, p_max_retries)
        returning aggregate_type as key_type, aggregate_id as key_id, seq, id, event_type, lost_count into v_poison;
        if found then
          if {schema}.outbox_failed_blocks_v1(p_failed_blocks, v_poison.key_type) then
            perform {schema}.outbox_hold_key_v1(p_queue, 0, v_poison.key_type, v_poison.key_id, v_poison.seq, p_last_error);
          else
            update {schema}.outbox_blocked_keys set released = true
            where queue = p_queue and aggregate_type = v_poison.key_type and aggregate_id = v_poison.key_id
              and hold_after = v_poison.seq;
          end if;
          failed_id := v_poison.id; failed_event_type := v_poison.event_type; failed_lost_count := v_poison.lost_count;
          return next; return;
        end if;
      end if;

      with requeued as (
        update {schema}.outbox_tasks set status = 'PENDING', claim_token = null,
          lost_count = lost_count + (lost_count < 2147483647)::int, updated_at = now(),
          available_at = case when isfinite(available_at) then clock_timestamp() else available_at end
        where ctid = any(v_rows) and claim_token = v_claim.token
        returning event_type, lost_count)
      select count(*), coalesce(array_agg(distinct event_type) filter (where event_type is not null), '{}'),
        coalesce(max(lost_count), 0)
      into recovered, event_types, most_lost from requeued;
      return next;
      return;
    exception
      when lock_not_available or deadlock_detected or serialization_failure then raise;
      when others then v_error := format('%s (%s rows of relay %s, claim %s)',
        sqlerrm, v_claim.task_count, v_claim.relay, v_claim.token);
    end;
  end loop;
  if v_skipped_claims > 0 then
    raise exception 'rows of % expired claims are locked by another transaction', v_skipped_claims using errcode = '55P03';
  end if;
  if v_error is not null then
    raise exception 'cannot recover the events of an expired claim: %', v_error;
  end if;
end $outbox$;

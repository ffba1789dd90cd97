-- Compatibility only: current relays do not call this function.
--
-- Requeues orphans for relays of release b04bd5a, and returns their number. Later releases use outbox_recover_orphans_v2.
--
-- An orphan is a PROCESSING row whose claim does not exist, for example after a restore or a plain SQL change. It returns to
-- PENDING once it has not been updated for p_lease_ms. Neither an attempt nor a lost claim is counted, because no relay is known
-- to have crashed with the row. The function also unblocks keys whose blocking event no longer exists.
create or replace function {schema}.outbox_recover_orphans_v1(p_queue text, p_lease_ms bigint) returns bigint language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
declare v_rows tid[]; v_stale_before timestamptz := now() - p_lease_ms * interval '1 ms'; v_recovered_count bigint;
begin
  -- Get a transaction id before setting any available_at from the clock. A relay's scan cursor tracks only transactions that have
  -- an id, and could otherwise move past that time before this transaction commits.
  perform pg_current_xact_id();
  v_rows := array(
    select ctid from {schema}.outbox_tasks t
    where queue = p_queue and settled_at is null and available_at is null
      and status = 'PROCESSING' and updated_at < v_stale_before
      and not exists (select from {schema}.outbox_claims c where c.token = t.claim_token)
    union all
    select ctid from {schema}.outbox_tasks t
    where queue = p_queue and settled_at is null and available_at is not null
      and status = 'PROCESSING' and updated_at < v_stale_before
      and not exists (select from {schema}.outbox_claims c where c.token = t.claim_token));
  -- Check the rows again while locking them, because a row that was claimed in the meantime has a recent updated_at. Rows that
  -- another transaction has locked are left for the next search.
  v_rows := array(select ctid from {schema}.outbox_tasks
    where ctid = any(v_rows) and queue = p_queue and status = 'PROCESSING' and updated_at < v_stale_before
    for update skip locked);
  update {schema}.outbox_tasks set status = 'PENDING', claim_token = null, updated_at = now(),
    available_at = case when isfinite(available_at) then clock_timestamp() else available_at end
  where ctid = any(v_rows);
  get diagnostics v_recovered_count = row_count;

  -- Unblock the keys whose blocking event was deleted, because they would otherwise stay blocked forever.
  perform from {schema}.outbox_queues where queue = p_queue for update;
  update {schema}.outbox_blocked_keys b set released = true
  where queue = p_queue and not released
    and not exists (select from {schema}.outbox_tasks t
      where t.queue = p_queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
        and t.seq = b.hold_after and settled_at is null and available_at is not null)
    and not exists (select from {schema}.outbox_tasks t
      where t.queue = p_queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
        and t.seq = b.hold_after and failed_at is not null);
  return v_recovered_count;
end $outbox$;

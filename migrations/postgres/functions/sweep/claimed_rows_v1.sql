-- Internal. Returns the locations (ctids) of a claim's rows. outbox_sweep_v1, outbox_release_claims_v1 and outbox_read_claim_v1
-- call this when they have only the claim's row from outbox_claims.
--
-- No index covers claim_token, so each kind of row needs its own search. A job is found by its id, ready rows by the claim's
-- range of seq values, due rows by their available_at, and parked rows through their keys in outbox_blocked_keys.
create or replace function {schema}.outbox_claimed_rows_v1(p_claim {schema}.outbox_claims) returns tid[] language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set enable_sort = off set jit = off
as $outbox$
declare v_rows tid[]; v_parked_rows tid[]; v_now timestamptz := clock_timestamp();
begin
  if p_claim.job_id is not null then
    return array(select ctid from {schema}.outbox_tasks where id = p_claim.job_id and claim_token = p_claim.token);
  end if;
  v_rows := array(select ctid from {schema}.outbox_tasks
    where queue = p_claim.queue and settled_at is null and available_at is null
      and seq between p_claim.seq_from and p_claim.seq_to and claim_token = p_claim.token);
  v_rows := v_rows || array(select ctid from {schema}.outbox_tasks
    where queue = p_claim.queue and settled_at is null and available_at < 'infinity' and available_at <= v_now
      and claim_token = p_claim.token
    order by available_at, seq limit p_claim.task_count - cardinality(v_rows));
  v_parked_rows := array(select t.row_location from {schema}.outbox_blocked_keys b, lateral (
      select ctid as row_location from {schema}.outbox_tasks
      where queue = p_claim.queue and aggregate_type = b.aggregate_type and aggregate_id = b.aggregate_id
        and seq >= b.follow_from and settled_at is null and available_at is not null
        and available_at = 'infinity' and claim_token = p_claim.token) t
    where b.queue = p_claim.queue limit p_claim.task_count - cardinality(v_rows));
  if cardinality(v_rows) + cardinality(v_parked_rows) < p_claim.task_count then
    -- Some rows are missing, so search all rows with a later available_at. If the clock was set back, rows that were due when
    -- they were claimed now have a time in the future.
    v_parked_rows := array(select ctid from {schema}.outbox_tasks
      where queue = p_claim.queue and settled_at is null and available_at is not null
        and available_at > v_now and claim_token = p_claim.token);
  end if;
  return v_rows || v_parked_rows;
end $outbox$;

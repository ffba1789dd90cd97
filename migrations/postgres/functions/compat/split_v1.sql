-- Compatibility only: current relays do not call this function.
--
-- Moves the events p_ids, which the sink has not acknowledged yet, from the claim p_token to a new claim with the token p_apart,
-- so that the other events can be settled. Relays of release 43ef3df call this, and so does Store::split in the Rust API. Current
-- relays use outbox_settle_part_v1. Returns the new location (ctid) of each moved row. Returns no rows if the claim no longer
-- exists, in which case another relay may own the events.
--
-- The moved rows get an available_at, so that they no longer count as ready rows. Otherwise every later claim would start its
-- scan at them, and read past all the rows that were delivered since. In an ordered queue, they block their keys as retried
-- events do. p_block_from is the claim's next_block_from, which is the lowest `no` to search in outbox_blocked_keys.
create or replace function {schema}.outbox_split_v1(
    p_queue text, p_token bigint, p_apart bigint, p_ids uuid[], p_ordered boolean, p_block_from bigint)
  returns table (event_id uuid, event_ctid tid) language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set jit = off
as $outbox$
begin
  -- Commit asynchronously. A SET clause on the function would have no effect, because it is reverted before the commit.
  perform set_config('synchronous_commit', 'off', true);
  -- This update locks the claim, so a concurrent sweep finds every row in one of the two claims.
  update {schema}.outbox_claims set task_count = task_count - cardinality(p_ids) where token = p_token;
  if not found then return; end if;
  insert into {schema}.outbox_claims (token, queue, relay, claimed_at, lease_until, task_count, seq_from, seq_to)
  select p_apart, queue, relay, claimed_at, lease_until, cardinality(p_ids), seq_from, seq_to
  from {schema}.outbox_claims where token = p_token;
  if p_ordered then
    perform from {schema}.outbox_queues where queue = p_queue for update;
    perform set_config('lock_timeout', '200ms', true);
    perform {schema}.outbox_hold_key_v1(p_queue, p_block_from, aggregate_type, aggregate_id, min(seq), 'no answer yet')
    from {schema}.outbox_tasks where id = any(p_ids) and claim_token = p_token group by aggregate_type, aggregate_id;
  end if;
  return query
    update {schema}.outbox_tasks set claim_token = p_apart, last_error = coalesce(last_error, 'no answer yet'), available_at = clock_timestamp()
    where id = any(p_ids) and claim_token = p_token returning id, ctid;
  if not found then
    -- Plain SQL has taken all these rows out of the claim. The caller reads "no rows" as "not split".
    delete from {schema}.outbox_claims where token = p_apart;
    update {schema}.outbox_claims set task_count = task_count + cardinality(p_ids) where token = p_token;
  end if;
end $outbox$;

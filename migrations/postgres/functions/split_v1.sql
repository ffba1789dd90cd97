-- Makes a claim of their own, p_apart, of those rows of a claim that have no answer yet, so that the others can be settled. They
-- leave the ready rows: each later claim would begin to look at them, and read all that was delivered since. In an ordered queue
-- their keys wait for them as for rows that are retried. p_block_from as the claim returned it. Returns where each row lies; none
-- when the claim is gone: another owner has the rows.
create or replace function {schema}.outbox_split_v1(
    p_queue text, p_token bigint, p_apart bigint, p_ids uuid[], p_ordered boolean, p_block_from bigint)
  returns table (event_id uuid, event_ctid tid) language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set jit = off
as $outbox$
begin
  perform set_config('synchronous_commit', 'off', true); -- as an attribute of the function it would do nothing
  -- Whoever takes the claim apart meanwhile finds all rows in one of the two.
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

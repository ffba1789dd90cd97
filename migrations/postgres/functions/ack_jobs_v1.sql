-- Internal. Acks jobs for a relay or worker process and unblocks their keys. The three arrays hold each job's id, claim token and
-- result. Returns the acked jobs, each with its position `n` in the arrays and the number of seconds since it was claimed. For
-- any other job, outbox_settle_job_v1 reports why it was skipped.
create or replace function {schema}.outbox_ack_jobs_v1(p_ids uuid[], p_tokens bigint[], p_results text[])
  returns table (n bigint, queue text, job_type text, retry_count int, seconds float8) language plpgsql
  set search_path = pg_catalog, pg_temp set plan_cache_mode = force_generic_plan
  set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
declare v_positions bigint[]; v_jobs {schema}.outbox_acked[]; v_changed_keys {schema}.outbox_changed_keys[];
begin
  perform set_config('synchronous_commit', 'off', true);
  select array_agg(c.n), array_agg(job), array_agg(unblock) filter (where unblock is not null)
  into v_positions, v_jobs, v_changed_keys
  from {schema}.outbox_complete_jobs_v1(p_ids, p_tokens, p_results) c;
  if v_changed_keys is not null then
    perform from {schema}.outbox_queues q
    where q.queue = any(array(select distinct changed_key.queue from unnest(v_changed_keys) changed_key))
    order by q.queue for update;
    -- A key whose block is still deferred has nothing to unblock.
    perform {schema}.outbox_rebuild_blocks_v1(array(
      select changed_key from unnest(v_changed_keys) changed_key
      where (select no from {schema}.outbox_blocked_keys b
        where b.queue = changed_key.queue and b.aggregate_type = changed_key.aggregate_type
          and b.aggregate_id = changed_key.aggregate_id order by no desc limit 1) is not null));
  end if;
  return query select * from unnest(v_positions, v_jobs);
end $outbox$;

-- Acks jobs for a relay or worker process and unblocks their keys. The three arrays hold each job's id, claim token and result.
-- Returns the acked jobs, each with its position `n` in the arrays and the number of seconds since it was claimed. For any other
-- job, outbox_settle_job_v1 reports why it was skipped.
create or replace function {schema}.outbox_ack_jobs_v1(p_ids uuid[], p_tokens bigint[], p_results text[])
  returns table (n bigint, queue text, job_type text, retry_count int, seconds float8) language plpgsql
  set search_path = pg_catalog, pg_temp set plan_cache_mode = force_generic_plan
  set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set enable_sort = off set jit = off
as $outbox$
declare v_acked record;
begin
  perform set_config('synchronous_commit', 'off', true);
  v_acked := {schema}.outbox_complete_jobs_v2(p_ids, p_tokens, p_results);
  if v_acked.freed_keys is not null then perform {schema}.outbox_free_keys_v1(v_acked.freed_keys); end if;
  return query select * from unnest(v_acked.job_numbers, v_acked.queues, v_acked.job_types, v_acked.retry_counts, v_acked.seconds);
end $outbox$;

-- Settles the claim of one job without waiting for its locks, and returns a job_status of outbox_lock_job_v1. A relay or worker
-- process calls this with the job's id and claim token. outbox_settle_v2 describes the other parameters.
--
-- p_kind is R (retry), H (snooze), F (dead letter), Q (requeue), or A for an ack that outbox_ack_jobs_v1 has skipped.
create or replace function {schema}.outbox_settle_job_v1(
    p_id uuid, p_token bigint, p_ordered boolean, p_failed_blocks boolean, p_kind text, p_delay_ms bigint, p_error text)
  returns text language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set jit = off
as $outbox$
declare
  v_job record := {schema}.outbox_lock_job_v1(p_id, p_token);
  v_claim {schema}.outbox_claims := v_job.claim;
  v_cancelled boolean := v_job.job_status = 'cancelled';
  v_rows tid[] := array_remove(array[v_job.row_ctid], null);
begin
  -- A repeated ack succeeds. It is recognised by the claim token, which an acked row keeps.
  if v_job.job_status = 'lost' and p_kind = 'A'
      and (select status from {schema}.outbox_tasks where id = p_id and claim_token = p_token) = 'PUBLISHED' then
    return 'ok';
  end if;
  if v_job.job_status in ('lost', 'busy') then return v_job.job_status; end if;
  if not v_cancelled and (v_rows = '{}' or p_kind = 'A') then return 'busy'; end if;
  if v_claim.key_id is not null then perform from {schema}.outbox_queues where queue = v_claim.queue for update; end if;
  perform {schema}.outbox_settle_v2(v_claim.queue, p_token, p_ordered, v_claim.keep, p_failed_blocks, p_block_from => 0,
    p_done_types => array[v_claim.key_type], p_done_ids => array[v_claim.key_id],
    p_done_seqs => case when v_cancelled or p_kind = 'F' and not {schema}.outbox_failed_blocks_v1(p_failed_blocks, v_claim.key_type)
      then array[v_claim.seq_from] else '{}' end,
    p_gone => v_cancelled::int, p_ok => '{}', p_ok_ids => '{}', p_receipts => '{}',
    p_back => case when p_kind = 'Q' then v_rows else '{}' end, p_back_ids => array[p_id],
    p_bad => case when p_kind <> 'Q' then v_rows else '{}' end, p_bad_ids => array[p_id],
    p_kind => array[p_kind], p_delay_ms => array[p_delay_ms], p_error => array[p_error]);
  return v_job.job_status;
end $outbox$;

-- Requeues the rows of claims, without counting an attempt. A relay or worker calls this if it could not read all the rows that it
-- has just claimed. Claims that another transaction has locked are left to the sweep. outbox_settle_v2 describes p_ordered and
-- p_failed_blocks.
create or replace function {schema}.outbox_release_claims_v1(p_tokens bigint[], p_ordered boolean, p_failed_blocks boolean)
  returns void language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set jit = off
as $outbox$
declare v_claim {schema}.outbox_claims; v_rows tid[]; v_ids uuid[];
begin
  for v_claim in select * from {schema}.outbox_claims where token = any(p_tokens) for update skip locked loop
    if v_claim.job_id is not null then
      perform {schema}.outbox_settle_job_v1(v_claim.job_id, v_claim.token, p_ordered, p_failed_blocks, 'Q', 0, null);
      continue;
    end if;
    v_rows := {schema}.outbox_claimed_rows_v1(v_claim);
    select coalesce(array_agg(ctid), '{}'), coalesce(array_agg(id), '{}') into v_rows, v_ids
    from {schema}.outbox_tasks where ctid = any(v_rows) and claim_token = v_claim.token;
    perform {schema}.outbox_settle_v2(v_claim.queue, v_claim.token, p_ordered, false, p_failed_blocks, p_block_from => 0,
      p_done_types => '{}', p_done_ids => '{}', p_done_seqs => '{}', p_gone => v_claim.task_count - cardinality(v_rows),
      p_ok => '{}', p_ok_ids => '{}', p_receipts => '{}', p_back => v_rows, p_back_ids => v_ids,
      p_bad => '{}', p_bad_ids => '{}', p_kind => '{}', p_delay_ms => '{}', p_error => '{}');
  end loop;
end $outbox$;

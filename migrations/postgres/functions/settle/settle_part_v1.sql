-- Settles some rows of a claim, and keeps the claim for the other p_remaining rows. A relay calls this when some events of a
-- batch finish long before the others. The other parameters and the result are those of outbox_settle_v2, except that p_ok_ids is
-- always required. Repeating a call changes nothing, so a caller that got no response can retry.
create or replace function {schema}.outbox_settle_part_v1(
    p_queue text, p_token bigint, p_ordered boolean, p_keep boolean, p_failed_blocks boolean, p_block_from bigint,
    p_done_types text[], p_done_ids text[], p_done_seqs bigint[], p_gone int, p_ok tid[], p_ok_ids uuid[], p_receipts text[],
    p_back tid[], p_back_ids uuid[], p_bad tid[], p_bad_ids uuid[], p_kind text[], p_delay_ms bigint[], p_error text[],
    p_remaining int)
  returns int language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set jit = off
as $outbox$
declare v_claim {schema}.outbox_claims; v_settled_count int;
begin
  select * into v_claim from {schema}.outbox_claims where token = p_token for update;
  if not found then
    -- An earlier attempt may have replaced the row while this one waited for it. Only a new statement sees the new row.
    select * into v_claim from {schema}.outbox_claims where token = p_token for update;
    if not found then return -1; end if;
  end if;
  if v_claim.task_count = p_remaining then return 0; end if;
  -- outbox_settle_v2 may find delivered rows by location alone. That is safe only for a whole claim, because VACUUM FULL may have
  -- swapped a delivered row with one that is still in flight. That function also explains `is true`.
  if cardinality(p_ok) <> (
      select count(*) from unnest(p_ok, p_ok_ids) delivered(row_location, id)
        join {schema}.outbox_tasks t on t.ctid = delivered.row_location and (t.id = delivered.id) is true) then
    raise exception 'rows changed since they were claimed' using errcode = '40001';
  end if;
  -- outbox_settle_v2 settles and deletes a whole claim. Shrink the claim to this part, and insert it again for the remaining
  -- rows.
  update {schema}.outbox_claims set task_count = task_count - p_remaining where token = p_token;
  v_settled_count := {schema}.outbox_settle_v2(p_queue, p_token, p_ordered, p_keep, p_failed_blocks, p_block_from, p_done_types,
    p_done_ids, p_done_seqs, p_gone, p_ok, p_ok_ids, p_receipts, p_back, p_back_ids, p_bad, p_bad_ids, p_kind, p_delay_ms, p_error);
  v_claim.task_count := p_remaining;
  insert into {schema}.outbox_claims select v_claim.*;
  return v_settled_count;
end $outbox$;

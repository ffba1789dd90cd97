-- Internal. Parks the rows in p_park, so that later scans skip them. The caller is a claim, which holds the queue lock.
-- p_early_rows are those of the rows that come before their block's follow_from, or not after its hold_after.
-- p_block_from is the cursor for blocks. Returns the number of rows.
create or replace function {schema}.outbox_claim_park_v1(p_queue text, p_park tid[], p_early_rows tid[], p_block_from bigint)
  returns int language plpgsql
as $outbox$
declare
  v_parked_count int;
begin
  -- These rows committed late, or a manual change parked a later row first. Lower their blocks' follow_from, because the walk
  -- would not find them, and because no parked row may lie at or below hold_after. A row that precedes its key's
  -- running job releases the block. The job's claim still makes the key wait.
  if p_early_rows is not null then
    -- The subquery forces one index lookup per key. A join could read all blocks of the queue.
    with early as materialized (
      select first_seq, (
        select ctid from {schema}.outbox_blocked_keys
        where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id and no >= p_block_from
        order by no desc limit 1) as block_location
      from (
        select aggregate_type as key_type, aggregate_id as key_id, min(seq) as first_seq
        from {schema}.outbox_tasks where ctid = any(p_early_rows) group by key_type, key_id) early_keys)
    update {schema}.outbox_blocked_keys block
    set follow_from = first_seq, hold_after = least(hold_after, first_seq - 1), released = released or first_seq <= hold_after
    from early where block.ctid = block_location
      and (first_seq < block.follow_from or first_seq = block.follow_from and first_seq <= block.hold_after);
  end if;

  update {schema}.outbox_tasks set available_at = 'infinity', updated_at = now()
  where ctid = any(p_park) and status = 'PENDING' and queue = p_queue;
  get diagnostics v_parked_count = row_count;
  if v_parked_count < cardinality(p_park) then
    -- A row was updated since the scan. Roll back, because later rows of its key must not be parked without it.
    raise exception 'rows changed during the claim: could park only % of % rows', v_parked_count, cardinality(p_park)
      using errcode = '40001';
  end if;
  return v_parked_count;
end $outbox$;

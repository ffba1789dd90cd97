-- Lets rows wait behind the blocking events of their keys, for a claim, which holds the queue's lock. p_below are those of them
-- that lie below the place where the walk over their key has arrived. Returns how many: fewer where another transaction has some
-- of them (p_touched).
create or replace function {schema}.outbox_claim_park_v1(p_queue text, p_park tid[], p_below tid[], p_touched boolean)
  returns int language plpgsql
as $outbox$
declare v_wanted int := cardinality(p_park); v_n int;
begin
  -- They committed late, or a manual change parked a later row first. No parked row may lie at or below hold_after.
  -- A row that precedes its key's running job releases the block. The job's claim still makes the key wait.
  if p_below is not null then
    update {schema}.outbox_blocked_keys b set follow_from = x.seq, hold_after = least(hold_after, x.seq - 1),
      released = released or x.seq <= hold_after
    from (select aggregate_type a, aggregate_id i, min(seq) seq from {schema}.outbox_tasks
      where ctid = any(p_below) group by 1, 2) x
    where b.queue = p_queue and b.aggregate_type = x.a and b.aggregate_id = x.i and x.seq <= b.follow_from;
  end if;
  if p_touched then p_park := {schema}.outbox_claim_unlocked_v1(p_queue, p_park); end if;
  update {schema}.outbox_tasks set available_at = 'infinity', updated_at = now()
  where ctid = any(p_park) and status = 'PENDING' and queue = p_queue;
  get diagnostics v_n = row_count;
  if v_n < v_wanted and not p_touched then
    -- One was changed since the scan, and rows behind it are parked now.
    raise exception 'rows changed during the claim: could park only % of % rows', v_n, v_wanted using errcode = '40001';
  end if;
  return v_n;
end $outbox$;

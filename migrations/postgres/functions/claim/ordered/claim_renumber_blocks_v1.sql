-- Internal. Gives new numbers to the queue's oldest blocks, which start at p_first_no. A key that stays blocked for long would
-- otherwise stop the cursor for blocks, and claims would read the dead index entries of all later blocks.
create or replace function {schema}.outbox_claim_renumber_blocks_v1(p_queue text, p_is_jobs boolean, p_first_no bigint)
  returns void language plpgsql
as $outbox$
declare
  c_max_blocks constant int := 2000;
begin
  if p_is_jobs then
    -- An unblocked key keeps its number, which is its place among the keys that take turns.
    update {schema}.outbox_blocked_keys set no = default where queue = p_queue and no > 0 and no = p_first_no and not released;
  -- Among very many blocks, the first ones are always old, so every claim would renumber some.
  elsif (select no from {schema}.outbox_blocked_keys
      where queue = p_queue and no > 0 and no >= p_first_no order by no offset c_max_blocks limit 1) is null then
    update {schema}.outbox_blocked_keys set no = default where ctid = any(array(
      select ctid from {schema}.outbox_blocked_keys where queue = p_queue and no > 0 and no >= p_first_no order by no limit 32));
  end if;
end $outbox$;

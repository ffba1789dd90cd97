-- Internal. Returns all blocks of the queue, or NULL if there are too many. p_block_from is the cursor for blocks.
--
-- A queue of events usually has few blocks. Looking up each row's key instead would make parking a blocked key's
-- backlog a quarter slower, and add a sixth to the CPU time of the fast path beside a blocked key.
create or replace function {schema}.outbox_claim_list_blocks_v1(p_queue text, p_block_from bigint)
  returns {schema}.outbox_blocked_keys[] language plpgsql
as $outbox$
declare
  c_max_blocks constant int := 2000;
  v_blocks {schema}.outbox_blocked_keys[] := array(
    select block from {schema}.outbox_blocked_keys block
    where queue = p_queue and no > 0 and no >= p_block_from order by no limit c_max_blocks + 1);
begin
  return case when cardinality(v_blocks) <= c_max_blocks then v_blocks end;
end $outbox$;

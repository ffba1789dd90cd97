-- Internal. Returns the block of one key, or no row if the key has none. is_running is true if a job with that key is running. The
-- planner inlines this function.
--
-- Each finished job of the key has left dead index entries in both tables. The lookup of the block skips them by starting at
-- p_block_from. The lookup of the running job skips them by starting at the block's `since`, which is never later than that job's claim.
create or replace function {schema}.outbox_claim_find_block_v1(
    p_queue text, p_key_type text, p_key_id text, p_block_from bigint, p_is_jobs boolean)
  returns table (hold_after bigint, follow_from bigint, released boolean, is_running boolean)
  language sql stable
as $outbox$
  select hold_after, follow_from, released, p_is_jobs and (
    select token from {schema}.outbox_claims
    where queue = p_queue and key_type = p_key_type and key_id = p_key_id and claimed_at >= block.since limit 1) is not null
  from {schema}.outbox_blocked_keys block
  where queue = p_queue and aggregate_type = p_key_type and aggregate_id = p_key_id and no >= p_block_from
  order by no desc limit 1;
$outbox$;

-- Compatibility only: current relays do not call this function.
--
-- Calls outbox_claim_followers_v2 without a horizon, so that no key is skipped for being too far ahead in the queue. The claim
-- function of release 43ef3df used this signature.
create or replace function {schema}.outbox_claim_followers_v1(
    p_queue text, p_block_from bigint, p_failed_blocks boolean, p_limit int, p_followers int, p_share int,
    out followers tid[], out key_types text[], out key_ids text[], out key_busy boolean[], out key_waits boolean[],
    out more boolean, out cleared boolean, out changed boolean)
  language sql
as $outbox$
  select * from {schema}.outbox_claim_followers_v2(
    p_queue, p_block_from, p_failed_blocks, p_limit, p_followers, p_share, 9223372036854775807);
$outbox$;

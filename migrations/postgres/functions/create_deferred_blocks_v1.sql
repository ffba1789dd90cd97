-- Internal. Creates the blocks of the running jobs that outbox_claim_fast_jobs_v1 has started without one. Only that function
-- and an ack can handle such jobs, so everything else that changes a job queue's blocks, or claims by them, calls this first.
-- The caller holds the queue lock. Returns the new blocks.
--
-- The claims need no lock. An ack in progress looks for its key's block only after it has the queue lock, and outbox_ack lists
-- its key in outbox_changed_keys.
--
-- The function has no planner settings of its own, and relies on those of its caller.
create or replace function {schema}.outbox_create_deferred_blocks_v1(p_queue text)
  returns setof {schema}.outbox_blocked_keys language plpgsql
as $outbox$
declare
  v_deferred_blocks int8range[];
  v_is_ordered boolean;
begin
  select deferred_blocks, ordered into v_deferred_blocks, v_is_ordered from {schema}.outbox_queues where queue = p_queue;
  if v_deferred_blocks is null then return; end if;
  update {schema}.outbox_queues set deferred_blocks = null where queue = p_queue;
  return query insert into {schema}.outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, follow_from, reason, since)
  select p_queue, key_type, key_id, seq_from, seq_from, 'no answer yet', claimed_at
  from unnest(v_deferred_blocks) tokens, lateral (
    select key_type, key_id, seq_from, claimed_at from {schema}.outbox_claims
    where token >= lower(tokens) and token < upper(tokens) offset 0) claim
  where v_is_ordered and key_id is not null and (
    select no from {schema}.outbox_blocked_keys
    where queue = p_queue and aggregate_type = key_type and aggregate_id = key_id order by no desc limit 1) is null
  returning *;
end $outbox$;

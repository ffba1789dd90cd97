-- Internal. Rebuilds the blocks (the rows in outbox_blocked_keys) of keys that events have entered or left. Each element of
-- p_changes has a key and the seq of a changed event. Claims, acks, operator changes and outbox_tidy_v1 call this while they hold
-- the locks on the rows of the affected queues.
--
-- A rebuilt block is marked as unblocked (`released`). The next claim therefore looks up the key's events from its first parked,
-- retried or FAILED row, and applies the queue's on_failed setting. A key without such a row loses its block, unless one of its
-- jobs is still running, because claims find running jobs through the blocks of their keys.
create or replace function {schema}.outbox_rebuild_blocks_v1(p_changes {schema}.outbox_changed_keys[]) returns void
  language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
  set enable_mergejoin = off set enable_hashjoin = off set enable_sort = off
as $outbox$
begin
  with changed as materialized (
    select queue as changed_queue, aggregate_type as changed_type, aggregate_id as changed_id, min(seq) as seq
    from unnest(p_changes) group by 1, 2, 3),
  rebuilt as materialized (
    select changed_queue, changed_type, changed_id, b.block_location, coalesce(least(waiting.seq, failed.seq), (
      select seq_from from {schema}.outbox_claims
      where queue = changed_queue and key_type = changed_type and key_id = changed_id
        and claimed_at >= b.since limit 1)) as first_seq
    from changed
    left join lateral (
      select ctid as block_location, hold_after, released, follow_from, since from {schema}.outbox_blocked_keys
      where queue = changed_queue and aggregate_type = changed_type and aggregate_id = changed_id order by no desc limit 1) b on true
    left join lateral (
      select seq, isfinite(available_at) as is_retried from {schema}.outbox_tasks
      where queue = changed_queue and aggregate_type = changed_type and aggregate_id = changed_id
        and seq >= least(b.follow_from, changed.seq)
        and settled_at is null and available_at is not null and (available_at = 'infinity' or last_error is not null)
      order by seq limit 1) waiting on true
    left join lateral (
      select seq from {schema}.outbox_tasks
      where queue = changed_queue and aggregate_type = changed_type and aggregate_id = changed_id
        and seq >= least(b.follow_from, changed.seq) and failed_at is not null
      order by seq limit 1) failed on true
    -- A change to an event after the blocking event leaves the key blocked. So does a retry of the blocking event itself.
    where (not b.released and (b.hold_after < changed.seq
      or b.hold_after = changed.seq and waiting.seq = changed.seq and waiting.is_retried)) is not true),
  deleted as (
    delete from {schema}.outbox_blocked_keys
    where ctid = any(array(select block_location from rebuilt where first_seq is null))),
  updated as (
    update {schema}.outbox_blocked_keys b set hold_after = first_seq - 1, released = true, follow_from = first_seq
    from rebuilt where b.ctid = block_location and first_seq is not null)
  insert into {schema}.outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, released, follow_from)
  select changed_queue, changed_type, changed_id, first_seq - 1, true, first_seq
  from rebuilt where block_location is null and first_seq is not null order by first_seq;
end $outbox$;

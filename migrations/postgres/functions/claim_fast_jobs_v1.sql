-- Internal. Selects jobs for outbox_claim_v3 in the common case: no row is due, no key has just been unblocked, and most ready
-- jobs can start. It changes nothing, and returns NULL if outbox_claim_general_path_v1 is needed. Otherwise it returns a
-- selection as outbox_claim_scan_v1 does, without is_stale and the fields for parking, and with deferred_blocks.
--
-- p_deferred_blocks lists the tokens of the running jobs that have no block. The result's list leaves out the claims whose jobs
-- have all ended, and adds this claim if it is large.
--
-- A job whose key is busy stays ready. If the key has been busy for long, the general path takes over and parks the job, so
-- that the cursor can advance. Due rows and followers take turns with ready rows, which only the general path can arrange.
create or replace function {schema}.outbox_claim_fast_jobs_v1(
    p_queue text, p_token bigint, p_plan record, p_from bigint, p_due_from timestamptz,
    p_watch xid8[], p_watch_from bigint[], p_watch_due_from timestamptz[],
    p_block_from bigint, p_has_blocks boolean, p_deferred_blocks int8range[])
  returns record language plpgsql
as $outbox$
declare
  -- Deferring writes a new version of the queue's row, which slows every claim down while an old snapshot is open.
  c_min_deferred_blocks constant int := 32;
  v_long_ago timestamptz := now() - interval '1 s';
  v_selection record;
begin
  with scan_start as materialized (
    select least(p_from, min(rescan_from)) as scan_from, least(p_due_from, min(rescan_due_from)) as scan_due_from
    from unnest(p_watch, p_watch_from, p_watch_due_from) watched(transaction_id, rescan_from, rescan_due_from)
    where pg_visible_in_snapshot(transaction_id, (select pg_current_snapshot()))),
  running as materialized (
    select tokens, claim.* from unnest(p_deferred_blocks) tokens, lateral (
      select key_type, key_id, claimed_at from {schema}.outbox_claims
      where token >= lower(tokens) and token < upper(tokens) offset 0) claim
    where key_id is not null),
  -- EXISTS would drop the ORDER BY, and could then use another index.
  queue_state as materialized (
    select (select seq from {schema}.outbox_tasks
        where queue = p_queue and settled_at is null and available_at < 'infinity'
          and available_at >= (select scan_due_from from scan_start) and available_at <= now()
        order by available_at, seq limit 1) is null
      and (not p_has_blocks or (select no from {schema}.outbox_blocked_keys
        where queue = p_queue and no >= p_block_from and released order by no limit 1) is null)
      and not exists (select from running where claimed_at < v_long_ago) as is_simple),
  ready as materialized (
    select ctid as row_location, seq, {schema}.outbox_payload_size_v1(payload, payload_bytes) as payload_size,
      status = 'PENDING' and lost_count <= 0 and xmax = 0 as is_plain, -- A row with an xmax may be locked.
      case when p_has_blocks then (
        select since from {schema}.outbox_blocked_keys block
        where block.queue = p_queue and block.aggregate_type = t.aggregate_type and block.aggregate_id = t.aggregate_id
          and no >= p_block_from order by no desc limit 1) end as blocked_since,
      aggregate_type as key_type, aggregate_id as key_id
    from {schema}.outbox_tasks t
    where queue = p_queue and seq >= (select scan_from from scan_start) and settled_at is null and available_at is null
      and (select is_simple from queue_state)
    order by seq limit p_plan.window_rows),
  scanned as (
    select count(*) as ready_count, min(seq) as first_scanned_seq,
      bool_and(is_plain and coalesce(blocked_since between v_long_ago and clock_timestamp(), true)) is not false as are_plain
    from ready),
  claimable as materialized (
    select row_location, seq, payload_size, key_type from ready
    -- IS TRUE makes this a hash lookup instead of a join.
    where blocked_since is null and (seq in (select min(seq) from ready group by key_type, key_id)) is true
      and (key_type, key_id) not in (select key_type, key_id from running)),
  selected as (
    select array_agg(row_location) as batch, count(*) as batch_count, coalesce(sum(payload_size), 0) as batch_bytes,
      count(*) filter (where key_type <> 'outbox-job') >= c_min_deferred_blocks as defers_blocks
    from (select * from claimable order by seq limit p_plan.max_rows) batch_rows)
  select batch, false as may_be_locked, pg_current_snapshot() as scan_snapshot, scan_from, scan_due_from,
    first_scanned_seq as next_from, now() as next_due_from, batch_count as held_rows, 0::bigint as missed_count,
    claimable_count, ready_count >= p_plan.window_rows as has_more, false as should_retry, false as has_waiting_keys,
    null::tid[] as claimable_jobs, null::tid[] as job_backlog,
    (select array_agg(distinct tokens) from running)
      || case when defers_blocks then array[int8range(p_token + 1, p_token + batch_count, '[]')] end as deferred_blocks
  into v_selection
  from scan_start, queue_state, scanned, selected, (select count(*) as claimable_count from claimable) counted
  where is_simple and are_plain and batch_bytes <= p_plan.max_bytes and 2 * claimable_count >= ready_count;
  return v_selection;
end $outbox$;

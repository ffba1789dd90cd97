-- Runs one batch of the search for rows that no relay would ever deliver. The sweep calls this repeatedly, at startup and then
-- periodically. The search makes three repairs:
--
-- - An orphan is a PROCESSING row whose claim does not exist, for example after a restore or a plain SQL change. It returns to
--   PENDING once it has not been updated for p_lease_ms. Neither an attempt nor a lost claim is counted, because no relay is known
--   to have crashed with the row. `recovered` is the number of these rows.
-- - A row that became PUBLISHED or FAILED without the trigger has no settled_at, and is settled.
-- - A key is unblocked if its blocking event no longer exists, or is a dead letter that does not block according to
--   outbox_failed_blocks_v1.
--
-- It also passes the rows that have been tried to outbox_backfill_ages_v1. It leaves held rows alone, but warns about them,
-- because delayed rows can hide them from the bounded reads of `outbox why`.
--
-- Each call reads at most p_limit rows after the position (p_step, p_type, p_id, p_seq), which is (0, '', '', 0) for the first
-- call. The next_ columns are the position for the next call, and are NULL when the search is complete. The steps are:
--
--   0  The unsettled rows that have an available_at, in the order of ordering key (p_type, p_id) and seq.
--   1  The ready rows, in seq order.
--   2  The rows of outbox_blocked_keys. In this step, p_seq is a value of their column `no`.
create or replace function {schema}.outbox_recover_orphans_v2(
    p_queue text, p_lease_ms bigint, p_failed_blocks boolean, p_step int, p_type text, p_id text, p_seq bigint, p_limit int)
  returns table (recovered bigint, next_step int, next_type text, next_id text, next_seq bigint)
  language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set enable_sort = off set jit = off
as $outbox$
declare
  v_stale_before timestamptz := now() - p_lease_ms * interval '1 ms'; v_rows tid[]; v_last_block_no bigint;
  v_has_held_rows boolean; v_tried_ids uuid[]; v_now timestamptz;
begin
  -- Parked rows come first, and each step goes in seq order, so that no row is requeued before an earlier row of its key.
  if p_step = 0 then
    with page as materialized (
      select ctid as row_location, aggregate_type as event_key_type, aggregate_id as event_key_id, seq, claim_token, status,
        status = 'PROCESSING' and updated_at < v_stale_before as is_stale, available_at = 'infinity' as is_parked,
        id, retry_count > 0 or lost_count > 0 or last_error = 'snoozed by the worker' as is_tried
      from {schema}.outbox_tasks
      where queue = p_queue and settled_at is null and available_at is not null
        and (aggregate_type, aggregate_id, seq) > (p_type, p_id, p_seq)
      order by aggregate_type, aggregate_id, seq limit p_limit)
    select event_key_type, event_key_id, seq, array(
      select row_location from page where status in ('PUBLISHED', 'FAILED')
        or is_stale and not exists (select from {schema}.outbox_claims where token = claim_token)), exists (
      select from (select distinct event_key_type, event_key_id from page where is_parked and status = 'PENDING') parked
      where (select no from {schema}.outbox_blocked_keys
        where queue = p_queue and aggregate_type = event_key_type and aggregate_id = event_key_id order by no desc limit 1) is null),
      array(select id from page where is_tried)
    into next_type, next_id, next_seq, v_rows, v_has_held_rows, v_tried_ids
    from (select) one_row left join (select * from page offset p_limit - 1) last_row on true;
    -- The rows of a manual change have no blocks until a claim or outbox_tidy_v1 processes that change.
    if v_has_held_rows and not {schema}.outbox_has_changed_keys_v1(p_queue, '-infinity') then
      raise warning 'rows with an infinite available_at are held until you run `outbox release`, in queue %', to_json(p_queue);
    end if;
    if v_tried_ids <> '{}' then perform {schema}.outbox_backfill_ages_v1(v_tried_ids); end if;
  elsif p_step = 1 then
    with page as materialized (
      select ctid as row_location, seq, claim_token, status,
        status = 'PROCESSING' and updated_at < v_stale_before as is_stale
      from {schema}.outbox_tasks
      where queue = p_queue and settled_at is null and available_at is null and seq > p_seq
      order by seq limit p_limit)
    select '', '', seq, array(
      select row_location from page where status in ('PUBLISHED', 'FAILED')
        or is_stale and not exists (select from {schema}.outbox_claims where token = claim_token))
    into next_type, next_id, next_seq, v_rows
    from (select) one_row left join (select * from page offset p_limit - 1) last_row on true;
  else
    -- Check only a tenth as many keys, because this step holds the queue lock and claims wait for it. The condition `no > 0` is
    -- always true, and lets the planner use the partial index outbox_blocked.
    select max(no) into v_last_block_no from (
      select no from {schema}.outbox_blocked_keys where queue = p_queue and no > 0 and no > p_seq
      order by no limit greatest(p_limit / 10, 1)) block_page;
    recovered := 0;
    if v_last_block_no is null then return next; return; end if;
    perform from {schema}.outbox_queues where queue = p_queue for update;
    update {schema}.outbox_blocked_keys b set released = true
    where queue = p_queue and no > 0 and no > p_seq and no <= v_last_block_no and not released
      -- These subqueries avoid NOT EXISTS, which the planner might turn into a join that reads all parked rows for each key.
      and (select seq from {schema}.outbox_tasks t
        where t.queue = p_queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
          and t.seq = b.hold_after and settled_at is null and available_at is not null limit 1) is null
      and not ({schema}.outbox_failed_blocks_v1(p_failed_blocks, b.aggregate_type) and (select seq from {schema}.outbox_tasks t
        where t.queue = p_queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
          and t.seq = b.hold_after and failed_at is not null limit 1) is not null);
    next_step := 2; next_type := ''; next_id := ''; next_seq := v_last_block_no;
    return next; return;
  end if;
  next_step := p_step;
  if next_seq is null then next_step := p_step + 1; next_type := ''; next_id := ''; next_seq := 0; end if;
  recovered := 0;
  if v_rows = '{}' then return next; return; end if;

  -- Get a transaction id before setting any available_at from the clock. A relay's scan cursor tracks only transactions that have
  -- an id, and could otherwise move past that time before this transaction commits.
  perform pg_current_xact_id();
  v_now := clock_timestamp();
  -- Check the rows again while locking them, because a row that was claimed in the meantime has a recent updated_at. Rows that
  -- another transaction has locked are left for the next search.
  v_rows := array(select ctid from {schema}.outbox_tasks
    where ctid = any(v_rows) and queue = p_queue
      and (status in ('PUBLISHED', 'FAILED') or status = 'PROCESSING' and updated_at < v_stale_before) for update skip locked);
  begin
    -- This update fires the trigger outbox_put_back, which settles the rows.
    update {schema}.outbox_tasks set status = status where ctid = any(v_rows) and status <> 'PROCESSING';
    -- A parked row becomes due if no block covers it, because no claim would find it. A new block would also release the key's
    -- held rows. All rows get the same time, so that they are due in seq order.
    update {schema}.outbox_tasks t set status = 'PENDING', claim_token = null, updated_at = now(),
      available_at = case when available_at is null or available_at = 'infinity' and (
          select follow_from <= t.seq from {schema}.outbox_blocked_keys b
          where b.queue = p_queue and b.aggregate_type = t.aggregate_type and b.aggregate_id = t.aggregate_id
          order by no desc limit 1)
        then available_at else v_now end
    where ctid = any(v_rows) and status = 'PROCESSING';
    get diagnostics recovered = row_count;
  exception
    when lock_not_available or deadlock_detected or serialization_failure then raise;
    -- An application's trigger may reject the update of a row. Log the error, and let the search continue after this batch.
    when others then raise log 'cannot recover PROCESSING rows without a claim in queue %: %', p_queue, sqlerrm;
  end;
  return next;
end $outbox$;

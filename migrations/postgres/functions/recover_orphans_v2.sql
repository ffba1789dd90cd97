-- Part of a look for what nobody would ever deliver: PROCESSING rows whose claim does not exist (a restore, hand-written SQL)
-- go back to PENDING once they have not been touched for a lease, and keys go on that are held by a head which is gone or,
-- unless p_failed_blocks, FAILED. Nothing is charged: no relay is known to have died with them.
-- Also settles rows that were made PUBLISHED or FAILED without the trigger, and so have no settled_at.
-- Reads at most p_limit rows after a place, (0, '', '', 0) at first, and returns the next one; none when all is done.
create or replace function {schema}.outbox_recover_orphans_v2(
    p_queue text, p_lease_ms bigint, p_failed_blocks boolean, p_step int, p_type text, p_id text, p_seq bigint, p_limit int)
  returns table (recovered bigint, next_step int, next_type text, next_id text, next_seq bigint)
  language plpgsql
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set enable_sort = off set jit = off
as $outbox$
declare v_before timestamptz := now() - p_lease_ms * interval '1 ms'; v_rows tid[]; v_end bigint;
begin
  -- Parked rows first, and each kind by seq: no row is let out before an earlier one of its key.
  if p_step = 0 then
    with part as materialized (
      select ctid cc, aggregate_type a, aggregate_id i, seq, claim_token, status,
        status = 'PROCESSING' and updated_at < v_before stale
      from {schema}.outbox_tasks
      where queue = p_queue and settled_at is null and available_at is not null
        and (aggregate_type, aggregate_id, seq) > (p_type, p_id, p_seq)
      order by aggregate_type, aggregate_id, seq limit p_limit)
    select a, i, seq, array(
      select cc from part where status in ('PUBLISHED', 'FAILED')
        or stale and not exists (select from {schema}.outbox_claims where token = claim_token))
    into next_type, next_id, next_seq, v_rows
    from (select) x left join (select * from part offset p_limit - 1) last on true;
  elsif p_step = 1 then
    with part as materialized (
      select ctid cc, seq, claim_token, status,
        status = 'PROCESSING' and updated_at < v_before stale
      from {schema}.outbox_tasks
      where queue = p_queue and settled_at is null and available_at is null and seq > p_seq
      order by seq limit p_limit)
    select '', '', seq, array(
      select cc from part where status in ('PUBLISHED', 'FAILED')
        or stale and not exists (select from {schema}.outbox_claims where token = claim_token))
    into next_type, next_id, next_seq, v_rows
    from (select) x left join (select * from part offset p_limit - 1) last on true;
  else
    -- A tenth of them: claims wait meanwhile.
    select max(no) into v_end from (
      select no from {schema}.outbox_blocked_keys where queue = p_queue and no > 0 and no > p_seq
      order by no limit greatest(p_limit / 10, 1)) x;
    recovered := 0;
    if v_end is null then return next; return; end if;
    perform from {schema}.outbox_queues where queue = p_queue for update;
    update {schema}.outbox_blocked_keys b set released = true
    where queue = p_queue and no > 0 and no > p_seq and no <= v_end and not released
      -- not exists(): as a join it might read all parked rows for each key
      and (select seq from {schema}.outbox_tasks t
        where t.queue = p_queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
          and t.seq = b.hold_after and settled_at is null and available_at is not null limit 1) is null
      and not (p_failed_blocks and (select seq from {schema}.outbox_tasks t
        where t.queue = p_queue and t.aggregate_type = b.aggregate_type and t.aggregate_id = b.aggregate_id
          and t.seq = b.hold_after and failed_at is not null limit 1) is not null);
    next_step := 2; next_type := ''; next_id := ''; next_seq := v_end;
    return next; return;
  end if;
  next_step := p_step;
  if next_seq is null then next_step := p_step + 1; next_type := ''; next_id := ''; next_seq := 0; end if;
  recovered := 0;
  if v_rows = '{}' then return next; return; end if;

  perform pg_current_xact_id(); -- before a row is stamped with the clock
  -- A row that was claimed meanwhile has a young updated_at; one that a stranger has locked is left for the next time.
  v_rows := array(select ctid from {schema}.outbox_tasks
    where ctid = any(v_rows) and queue = p_queue
      and (status in ('PUBLISHED', 'FAILED') or status = 'PROCESSING' and updated_at < v_before) for update skip locked);
  begin
    update {schema}.outbox_tasks set status = status where ctid = any(v_rows) and status <> 'PROCESSING'; -- fires the trigger
    update {schema}.outbox_tasks set status = 'PENDING', claim_token = null, updated_at = now(),
      available_at = case when isfinite(available_at) then clock_timestamp() else available_at end
    where ctid = any(v_rows) and status = 'PROCESSING';
    get diagnostics recovered = row_count;
  exception
    when lock_not_available or deadlock_detected or serialization_failure then raise;
    -- A trigger of the application may refuse one of them; the look goes on behind them.
    when others then raise log 'cannot recover PROCESSING rows without a claim in queue %: %', p_queue, sqlerrm;
  end;
  return next;
end $outbox$;

-- Internal. Finds up to p_limit due rows that have had an attempt: retried, snoozed and requeued rows. A claim reads due rows in
-- the order of their times, so a backlog of delayed rows or unique jobs would otherwise hide them.
--
-- An ordered claim passes its cursor for ready rows as p_ready_from. If those have a backlog, the search also finds the delayed rows
-- that precede it, because the delayed rows that wait for the backlog would hide them too. It leaves out two kinds, which could
-- fill it and so hide a retry: unique jobs, and delayed rows that may have to wait because their key has one of the first ready rows.
--
-- No index separates these kinds, so the search keeps a position in the scan cursor, which stops at the first row that it finds.
-- It starts at the later of p_due_from and p_retry_from, and next_retry_from is the position for the next search. A row that
-- the search misses is claimed when the scan of due rows reaches it.
create or replace function {schema}.outbox_find_retries_v1(
    p_queue text, p_due_from timestamptz, p_retry_from timestamptz, p_limit int, p_ready_from bigint,
    out retries tid[], out next_retry_from timestamptz)
  language plpgsql
as $outbox$
declare
  c_max_rows constant int := 2048;
  -- A position in the future comes from a clock that was ahead.
  v_from timestamptz := greatest(p_due_from, case when p_retry_from <= now() then p_retry_from end);
begin
  -- The page is read only as far as it is needed.
  with first_ready as materialized (
    select seq, aggregate_type, aggregate_id from {schema}.outbox_tasks
    where queue = p_queue and seq >= p_ready_from and settled_at is null and available_at is null
    order by seq limit p_limit),
  page as materialized (
    select ctid as row_location, available_at,
      status = 'PENDING' and (last_error is not null
        or aggregate_type <> 'outbox-unique' and seq <= (select max(seq) from first_ready having count(*) = p_limit)
          and (aggregate_type, aggregate_id) not in (select aggregate_type, aggregate_id from first_ready)) as is_wanted
    from {schema}.outbox_tasks
    where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at >= v_from and available_at <= now()
    order by available_at, seq limit c_max_rows)
  select array_agg(row_location), coalesce(
    min(available_at),
    -- A whole backlog can have the same time, so continue after that time.
    (select available_at + interval '1 us' from page offset c_max_rows - 1),
    -- An open transaction may still commit a retry that is already due.
    case when pg_snapshot_xmin(pg_current_snapshot()) = pg_current_xact_id() then now()
      else greatest(v_from, now() - interval '1 s') end)
  into retries, next_retry_from
  from (select * from page where is_wanted limit p_limit) found_rows;
end $outbox$;

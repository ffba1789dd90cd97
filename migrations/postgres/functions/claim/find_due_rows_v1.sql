-- Internal. A claim reads due rows in the order of their times, so a backlog would hide two kinds, which no
-- index separates. This function finds up to p_limit unlocked rows of the kind p_kind:
--   retry       Rows that have had an attempt: retried, snoozed and requeued rows.
--   urgent      Rows with a priority above 0. Further searches add rows above the highest priority found so far.
--   urgent job  The same for jobs without a key, in an ordered queue.
--
-- search_from has the [available_at, seq] at which each search continues, under the name `retry` or under the
-- priority to exceed, which for jobs follows `job `. A position stops at the first row that its search wants, and so
-- passes the others once.
create or replace function {schema}.outbox_find_due_rows_v1(
    p_queue text, p_kind text, p_limit int, p_due_from timestamptz, inout search_from jsonb, out found_rows tid[])
  language plpgsql
as $outbox$
declare
  c_max_rows constant int := 2048;
  c_max_searches constant int := 8;
  c_max_cursor_bytes constant int := 1024;
  v_from timestamptz := p_due_from; v_from_seq bigint := 0;
  v_saved_from timestamptz; v_saved_seq bigint;
  v_priority int := 0;
  v_name text;
begin
  perform from {schema}.outbox_tasks -- Usually nothing is due, and this check costs much less than a search.
  where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at between p_due_from and now()
  order by available_at, seq limit 1;
  if not found then return; end if;
  if pg_column_size(search_from) > c_max_cursor_bytes then
    search_from := jsonb_build_object('retry', search_from -> 'retry', '0', search_from -> '0', 'job 0', search_from -> 'job 0');
  end if;
  for v_search in 1 .. c_max_searches loop
    v_name := case p_kind when 'retry' then p_kind when 'urgent' then v_priority::text else 'job ' || v_priority end;
    v_saved_from := search_from -> v_name ->> 0; v_saved_seq := search_from -> v_name ->> 1;
    -- A position in the future comes from a clock that was ahead.
    if (v_saved_from, v_saved_seq) > (v_from, v_from_seq) and v_saved_from <= now() then
      v_from := v_saved_from; v_from_seq := v_saved_seq;
    end if;
    with page as materialized ( -- The page is read only as far as it is needed.
      select ctid as row_location, available_at, seq, priority, xmax <> 0 as may_be_locked,
        status = 'PENDING' and case p_kind when 'retry' then last_error is not null
          else priority > v_priority and (p_kind = 'urgent' or aggregate_type = 'outbox-job') end as is_wanted
      from {schema}.outbox_tasks
      where queue = p_queue and settled_at is null and available_at < 'infinity'
        and (available_at, seq) >= (v_from, v_from_seq) and available_at <= now()
      order by available_at, seq limit c_max_rows),
    unlocked as (
      select array_agg(row_location) as new_rows, max(priority) as max_priority from (
        select * from page where is_wanted and (not may_be_locked
          or row_location = (select ctid from {schema}.outbox_tasks where ctid = row_location for update skip locked))
        limit p_limit) first_rows)
    select found_rows || new_rows, max_priority, next_from, coalesce(next_seq, case next_from when v_from then v_from_seq end, 0)
    into found_rows, v_priority, v_from, v_from_seq
    from unlocked, lateral (
      -- A whole backlog can have the same time, which a retry rarely shares.
      (select available_at, case p_kind when 'retry' then 9223372036854775807 else seq end from page where new_rows is null offset c_max_rows - 1)
      union all select available_at, null from page where is_wanted
      -- An open transaction may still commit a row that is already due.
      union all select case when pg_snapshot_xmin(pg_current_snapshot()) = pg_current_xact_id() then now()
        else greatest(v_from, now() - interval '1 s') end, null
      limit 1) next_position (next_from, next_seq);
    search_from := search_from || jsonb_build_object(v_name, jsonb_build_array(v_from, v_from_seq));
    exit when p_kind = 'retry' or v_priority is null;
  end loop;
end $outbox$;

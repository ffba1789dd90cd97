-- Internal. Reads the next p_limit rows of a retention scan for outbox_purge_v2. Returns the locations (ctids) of those that
-- retention may delete, without locking them. These are the rows that failed or were settled before p_before, and that no
-- unfinished action has selected.
--
-- If p_failed is true, it reads the dead letters after the position (p_type, p_id, p_seq), which is an ordering key and a seq.
-- Otherwise it reads the other settled rows from p_settled_at on. The next_ columns are the position for the next call, and are
-- all NULL at the end of the scan.
create or replace function {schema}.outbox_expired_rows_v2(
    p_queue text, p_before timestamptz, p_failed boolean, p_settled_at timestamptz, p_type text, p_id text, p_seq bigint,
    p_limit int, out locations tid[], out rows_read bigint, out next_settled_at timestamptz, out next_type text, out next_id text,
    out next_seq bigint)
  language plpgsql security definer
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off
  set enable_mergejoin = off set enable_hashjoin = off set enable_sort = off set jit = off
as $outbox$
declare v_row record; v_last_settled_at timestamptz;
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  if p_failed then
    with page as materialized (
      select ctid as row_location, id, aggregate_type, aggregate_id, seq, created_at, failed_at, status from {schema}.outbox_tasks
      where queue = p_queue and failed_at is not null and (aggregate_type, aggregate_id, seq) > (p_type, p_id, p_seq)
      order by aggregate_type, aggregate_id, seq limit p_limit)
    select page_size, aggregate_type, aggregate_id, seq, array(
      select row_location from page t where failed_at < p_before and status in ('PUBLISHED', 'FAILED')
        and (select action from {schema}.outbox_selecting_actions_v1(t.id, t.seq, t.created_at) limit 1) is null)
    into rows_read, next_type, next_id, next_seq, locations
    from (select count(*) as page_size from page) counted left join (select * from page offset p_limit - 1) last_row on true;
    return;
  end if;

  locations := '{}'; rows_read := 0;
  for v_row in
    select ctid as row_location, settled_at,
      (select action from {schema}.outbox_selecting_actions_v1(t.id, t.seq, t.created_at) limit 1) is not null as is_selected
    from {schema}.outbox_tasks t
    where queue = p_queue and settled_at >= p_settled_at and settled_at < p_before and failed_at is null order by settled_at
  loop
    -- The index has no position within rows of equal settled_at, so the scan can stop there only after it found enough to delete.
    if cardinality(locations) = p_limit or rows_read >= p_limit and v_row.settled_at > v_last_settled_at then
      next_settled_at := v_row.settled_at;
      return;
    end if;
    rows_read := rows_read + 1; v_last_settled_at := v_row.settled_at;
    if not v_row.is_selected then locations := locations || v_row.row_location; end if;
  end loop;
end $outbox$;

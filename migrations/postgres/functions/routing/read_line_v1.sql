-- Returns up to p_limit deliveries of an endpoint's line whose seqs lie between p_first_seq and p_last_seq. The
-- settings keep the planner from sorting the whole line.
create or replace function {schema}.outbox_read_line_v1(
    p_queue text, p_line timestamptz, p_first_seq bigint, p_last_seq bigint, p_limit int, p_is_newest_first boolean)
  returns table (seq bigint, event_type text, retry_count int) language plpgsql stable
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_sort = off set jit = off
as $outbox$
#variable_conflict use_column
begin
  if p_is_newest_first then
    return query select seq, event_type::text, retry_count::int from {schema}.outbox_tasks
    where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at = p_line
      and seq between p_first_seq and p_last_seq and status = 'PENDING' and last_error is not null
    order by seq desc limit p_limit;
  else
    return query select seq, event_type::text, retry_count::int from {schema}.outbox_tasks
    where queue = p_queue and settled_at is null and available_at < 'infinity' and available_at = p_line
      and seq between p_first_seq and p_last_seq and status = 'PENDING' and last_error is not null
    order by seq limit p_limit;
  end if;
end $outbox$;

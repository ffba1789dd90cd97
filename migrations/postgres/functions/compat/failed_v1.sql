-- Compatibility only: current relays do not call this function.
--
-- Returns the id and seq of up to p_limit dead letters. p_ids and p_queue select the dead letters, and NULL matches all. The
-- operator commands of releases up to 5e9f2d13 call this to list dead letters and to change them in batches.
--
-- If p_after is set, the result has the rows with a higher seq, oldest first. Otherwise the most recent failures come first.
--
-- This is a function only so that it can have planner settings. Without statistics, the planner would read the whole table.
create or replace function {schema}.outbox_failed_v1(p_ids uuid[], p_queue text, p_after bigint, p_limit bigint)
  returns table (failed_id uuid, failed_seq bigint) language plpgsql stable
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
begin
  if p_ids is not null then
    -- OFFSET 0 makes the planner look the rows up by id, instead of scanning all dead letters.
    return query
      select id, seq from (
        select * from {schema}.outbox_tasks where id = any(p_ids) offset 0) t
      where t.failed_at is not null and (p_queue is null or queue = p_queue) and seq > coalesce(p_after, 0)
      order by case when p_after is null then t.failed_at end desc, case when p_after is null then -seq else seq end
      limit p_limit;
  elsif p_after is null then
    return query
      select id, seq from {schema}.outbox_tasks
      where failed_at is not null and (p_queue is null or queue = p_queue)
      order by failed_at desc, seq desc limit p_limit;
  else
    return query
      select id, seq from {schema}.outbox_tasks
      where failed_at is not null and (p_queue is null or queue = p_queue) and seq > p_after
      order by seq limit p_limit;
  end if;
end $outbox$;

-- Returns the queues that have unsettled events or dead letters, but are not registered in outbox_queues. The queue statistics
-- and the event search call this to include such queues.
--
-- The function skips from one queue name to the next in the indexes, and searches only the gaps between the registered names.
-- While an old snapshot is open, the index entries of a registered queue may begin with millions of dead ones.
create or replace function {schema}.outbox_strange_queues_v1() returns setof text language plpgsql stable
  set search_path = pg_catalog, pg_temp
  -- A generic plan does not know the bounds of the gap, and would read to the end of the index.
  set plan_cache_mode = force_custom_plan set enable_seqscan = off set enable_bitmapscan = off set enable_sort = off
  set jit = off
as $outbox$
declare v_after_queue text; v_before_queue text; v_found_queue text;
begin
  for v_after_queue, v_before_queue in
    select null, min(queue) from {schema}.outbox_queues
    union all
    select after_queue, before_queue
    from (select queue, lead(queue) over (order by queue) from {schema}.outbox_queues) gap (after_queue, before_queue)
    -- Leave out the empty gaps here, because the search below is planned again for each gap.
    where before_queue is null or coalesce(
      (select queue from {schema}.outbox_tasks
        where settled_at is null and available_at is null and queue > after_queue and queue < before_queue
        order by queue limit 1),
      (select queue from {schema}.outbox_tasks
        where settled_at is null and available_at is not null and queue > after_queue and queue < before_queue
        order by queue limit 1),
      (select queue from {schema}.outbox_tasks
        where failed_at is not null and queue > after_queue and queue < before_queue
        order by queue limit 1)) is not null
  loop
    loop
      select min(queue) into v_found_queue from (
        (select queue from {schema}.outbox_tasks
          where settled_at is null and available_at is null
            and (v_after_queue is null or queue > v_after_queue) and (v_before_queue is null or queue < v_before_queue)
          order by queue limit 1)
        union all
        (select queue from {schema}.outbox_tasks
          where settled_at is null and available_at is not null
            and (v_after_queue is null or queue > v_after_queue) and (v_before_queue is null or queue < v_before_queue)
          order by queue limit 1)
        union all
        (select queue from {schema}.outbox_tasks
          where failed_at is not null
            and (v_after_queue is null or queue > v_after_queue) and (v_before_queue is null or queue < v_before_queue)
          order by queue limit 1)) first_in_gap;
      exit when v_found_queue is null;
      return next v_found_queue;
      v_after_queue := v_found_queue;
    end loop;
  end loop;
end $outbox$;

-- Internal. Returns the limits that a queue would have without an override, as max_in_flight, rate_count, rate_seconds and
-- rate_burst. Returns NULL if the queue is not registered.
create or replace function {schema}.outbox_configured_limits_v1(p_queue text) returns bigint[] language plpgsql stable
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  return (
    select case when override_at is null then array[max_in_flight, rate_count, rate_seconds, rate_burst]
      else array[configured_max_in_flight, configured_rate_count, configured_rate_seconds, configured_rate_burst] end
    from {schema}.outbox_queues q left join {schema}.outbox_limits l on l.queue = q.queue and limited
    where q.queue = p_queue);
end $outbox$;

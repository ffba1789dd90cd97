-- Internal. Combines a queue's override and its configured limits into the limits in force, without refilling the token bucket.
-- The caller has locked the queue's row. An overridden rate caps the burst at one second's worth.
create or replace function {schema}.outbox_apply_override_v1(p_queue text) returns void language plpgsql
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  insert into {schema}.outbox_limits (queue, max_in_flight, rate_count, rate_seconds, rate_burst)
  select queue, coalesce(override_max_in_flight, configured_max_in_flight),
    coalesce(override_rate_count, configured_rate_count), coalesce(override_rate_seconds, configured_rate_seconds),
    case when configured_rate_burst is not null
      then least(configured_rate_burst, (override_rate_count + override_rate_seconds - 1) / override_rate_seconds) end
  from {schema}.outbox_queues where queue = p_queue
  on conflict (queue) do update set max_in_flight = excluded.max_in_flight, rate_count = excluded.rate_count,
    rate_seconds = excluded.rate_seconds, rate_burst = excluded.rate_burst;
end $outbox$;

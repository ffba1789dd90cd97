-- Compatibility only: current relays do not call this function.
--
-- Replaces the limits of a registered queue, like outbox_set_limits_v2. Older processes call this. Their configuration cannot have
-- a burst, so a stored burst is removed.
create or replace function {schema}.outbox_set_limits_v1(
    p_queue text, p_max_in_flight bigint, p_rate_count bigint, p_rate_seconds int)
  returns boolean language plpgsql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
begin
  return {schema}.outbox_set_limits_v2(p_queue, p_max_in_flight, p_rate_count, p_rate_seconds, null);
end $outbox$;

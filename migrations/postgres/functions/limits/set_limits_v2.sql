-- Replaces the configured limits of a registered queue, and returns whether they changed. An operator's override stays in force.
-- Relays call this when they start, and it is also part of storing a job queue's policy.
--
-- The rate limit is p_rate_count events per p_rate_seconds, and NULL means no limit.
-- A NULL p_rate_burst selects the default. Setting the same limits again does not refill the token bucket.
create or replace function {schema}.outbox_set_limits_v2(
    p_queue text, p_max_in_flight bigint, p_rate_count bigint, p_rate_seconds int, p_rate_burst bigint)
  returns boolean language plpgsql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
declare v_limited boolean := num_nonnulls(p_max_in_flight, p_rate_count) > 0;
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  -- The limits are usually unchanged when a process starts, and no lock is needed in that case.
  if array[p_max_in_flight, p_rate_count, p_rate_seconds, p_rate_burst] = {schema}.outbox_configured_limits_v1(p_queue) then
    return false;
  end if;
  -- Lock the queue's row before its limits. Claims take the locks in the same order, so the two cannot deadlock.
  -- The next statement sees any override that was set while this one waited.
  perform from {schema}.outbox_queues where queue = p_queue for no key update;
  update {schema}.outbox_queues set configured_max_in_flight = p_max_in_flight, configured_rate_count = p_rate_count,
    configured_rate_seconds = p_rate_seconds, configured_rate_burst = p_rate_burst
  where queue = p_queue and override_at is not null;
  if found then
    perform {schema}.outbox_apply_override_v1(p_queue);
    return true;
  end if;
  update {schema}.outbox_queues set limited = v_limited where queue = p_queue;
  delete from {schema}.outbox_limits where queue = p_queue;
  insert into {schema}.outbox_limits (queue, max_in_flight, rate_count, rate_seconds, rate_burst)
  select p_queue, p_max_in_flight, p_rate_count, p_rate_seconds, p_rate_burst where v_limited;
  return true;
end $outbox$;

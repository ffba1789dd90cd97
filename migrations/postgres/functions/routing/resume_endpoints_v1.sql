-- Ends the backoff of the failed probes of up to p_limit repaired endpoints, and returns the number of these endpoints. An endpoint
-- is repaired if it has a paused_until but no failing_since. p_prefix is the start of a failed probe's error. If the endpoint was
-- changed, its other retries are resumed too. A success would have cleared its last_error.
--
-- It runs as the owner, because the relay's role has no privilege to update paused_until.
create or replace function {schema}.outbox_resume_endpoints_v1(p_prefix text, p_limit int) returns int
  language plpgsql security definer
  set search_path = pg_catalog, pg_temp
  set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
as $outbox$
declare v_endpoint record; v_count int := 0;
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  -- Locking the endpoint also gives this transaction its id before any available_at is set from the clock.
  for v_endpoint in
    select id, queue, last_error is not null as was_changed from {schema}.outbox_endpoints
    where failing_since is null and paused_until is not null
    limit p_limit for no key update skip locked
  loop
    -- OFFSET 0 makes the planner read the endpoint's rows, instead of all rows of the queue that are not due.
    update {schema}.outbox_tasks set available_at = (select clock_timestamp())
    where ctid = any(array(
      select ctid from {schema}.outbox_tasks
      where status = 'PENDING' and ctid = any(array(
        select ctid from (
          select ctid, available_at, last_error, held_since from {schema}.outbox_tasks
          where queue = v_endpoint.queue and aggregate_type = 'endpoint:' || v_endpoint.id
            and settled_at is null and available_at is not null offset 0) waiting
        where available_at > now() and isfinite(available_at) and last_error is not null
          and (starts_with(last_error, p_prefix) or v_endpoint.was_changed and held_since is null)))
      for no key update skip locked));
    update {schema}.outbox_endpoints set paused_until = null where id = v_endpoint.id;
    v_count := v_count + 1;
  end loop;
  return v_count;
end $outbox$;

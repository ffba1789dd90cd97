-- Overrides the given limits of a registered queue, and keeps any override of the other one. Without any limit, it removes the
-- override. `outbox limit` and the web console call this. Returns the number of the entry in the audit log.
--
-- p_expected has the four limits in force, followed by the four configured ones. If they have changed, p_filter no longer
-- describes the change, so the function does nothing and returns NULL.
create or replace function {schema}.outbox_override_limits_v1(p_queue text, p_expected bigint[],
    p_max_in_flight bigint, p_rate_count bigint, p_rate_seconds int, p_who text, p_what text, p_filter text)
  returns bigint language plpgsql security definer
  set search_path = pg_catalog, pg_temp
as $outbox$
declare v_configured bigint[];
begin
  perform {schema}.outbox_require_privilege('UPDATE');
  -- A starting process takes the same lock. The next statements see any limits that it has stored.
  perform from {schema}.outbox_queues where queue = p_queue for no key update;
  v_configured := {schema}.outbox_configured_limits_v1(p_queue);
  if p_expected is distinct from (
      select array[max_in_flight, rate_count, rate_seconds, rate_burst] || v_configured
      from {schema}.outbox_queues q left join {schema}.outbox_limits l on l.queue = q.queue and limited
      where q.queue = p_queue) then
    return null;
  end if;
  if num_nonnulls(p_max_in_flight, p_rate_count) = 0 then
    update {schema}.outbox_queues set override_max_in_flight = null, override_rate_count = null, override_rate_seconds = null,
      override_by = null, override_at = null, configured_max_in_flight = null, configured_rate_count = null,
      configured_rate_seconds = null, configured_rate_burst = null
    where queue = p_queue;
    perform {schema}.outbox_set_limits_v2(p_queue, v_configured[1], v_configured[2], v_configured[3]::int, v_configured[4]);
  else
    update {schema}.outbox_queues set limited = true, override_max_in_flight = coalesce(p_max_in_flight, override_max_in_flight),
      override_rate_count = coalesce(p_rate_count, override_rate_count),
      override_rate_seconds = coalesce(p_rate_seconds, override_rate_seconds), override_by = p_who, override_at = now(),
      configured_max_in_flight = v_configured[1], configured_rate_count = v_configured[2],
      configured_rate_seconds = v_configured[3], configured_rate_burst = v_configured[4]
    where queue = p_queue;
    perform {schema}.outbox_apply_override_v1(p_queue);
  end if;
  return {schema}.outbox_begin_action_v1(p_who, p_what, p_filter);
end $outbox$;

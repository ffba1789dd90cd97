select /*escape*/(queue) as queue, max_in_flight, rate_count, rate_seconds::bigint, rate_burst,
  date_part('epoch', bucket_full_at - clock_timestamp()) as full_in,
  override_max_in_flight, override_rate_count, override_rate_seconds::bigint, null::bigint as override_rate_burst,
  /*escape*/(override_by) as override_by, override_at,
  configured_max_in_flight, configured_rate_count, configured_rate_seconds::bigint, configured_rate_burst
from {schema}.outbox_limits_v1() join {schema}.outbox_queues using (queue)
-- Skips the call if it would return nothing. limits_set.sql has the reason.
where exists (select from {schema}.outbox_queues where limited)

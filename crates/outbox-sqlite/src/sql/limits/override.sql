-- Returns the override of queue ?1, if it has one.
SELECT override_max_in_flight, override_rate_count, override_rate_seconds, NULL AS override_rate_burst, override_by, override_at,
    configured_max_in_flight, configured_rate_count, configured_rate_seconds, configured_rate_burst
FROM outbox_queues WHERE queue = ?1 AND override_at IS NOT NULL

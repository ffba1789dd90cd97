UPDATE outbox_queues SET override_max_in_flight = NULL, override_rate_count = NULL, override_rate_seconds = NULL,
    override_by = NULL, override_at = NULL,
    configured_max_in_flight = NULL, configured_rate_count = NULL, configured_rate_seconds = NULL, configured_rate_burst = NULL
WHERE queue = ?1

-- Overrides those limits of queue ?1 that are not NULL. A trigger puts them in force.
UPDATE outbox_queues SET override_max_in_flight = coalesce(?2, override_max_in_flight),
    override_rate_count = coalesce(?3, override_rate_count), override_rate_seconds = coalesce(?4, override_rate_seconds),
    override_by = ?5, override_at = ?6,
    configured_max_in_flight = ?7, configured_rate_count = ?8, configured_rate_seconds = ?9, configured_rate_burst = ?10
WHERE queue = ?1

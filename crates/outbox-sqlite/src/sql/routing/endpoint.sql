-- Returns the endpoint ?1. ?2 is the current time.
SELECT id, queue, tenant, event_types, disabled_at, failing_since, last_error,
    CASE WHEN failing_since IS NOT NULL AND paused_until > ?2 THEN paused_until END, url, secret
FROM outbox_endpoints WHERE id = ?1

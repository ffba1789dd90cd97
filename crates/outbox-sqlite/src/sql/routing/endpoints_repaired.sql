SELECT id, queue FROM outbox_endpoints WHERE failing_since IS NULL AND paused_until IS NOT NULL LIMIT ?1

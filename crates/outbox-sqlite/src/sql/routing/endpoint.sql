SELECT id, queue, tenant, event_types, disabled_at, failing_since, last_error, url, secret FROM outbox_endpoints WHERE id = ?1

SELECT id, event_types FROM outbox_endpoints WHERE queue = ?1 AND tenant = ?2 AND disabled_at IS NULL ORDER BY id

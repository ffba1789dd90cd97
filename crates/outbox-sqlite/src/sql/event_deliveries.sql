SELECT delivered_at, receipt FROM outbox_action_events WHERE id = ?1 AND delivered_at IS NOT NULL ORDER BY action

-- If a replay was cancelled, the next one records the same delivery again.
SELECT DISTINCT delivered_at, receipt FROM outbox_action_events WHERE id = ?1 AND delivered_at IS NOT NULL ORDER BY delivered_at

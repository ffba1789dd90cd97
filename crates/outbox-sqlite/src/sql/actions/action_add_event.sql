-- If ?3 is true, also records the delivery that a replay is about to erase from the row.
INSERT OR IGNORE INTO outbox_action_events (action, id, queue, delivered_at, receipt)
SELECT ?1, id, queue, CASE WHEN ?3 THEN settled_at END, CASE WHEN ?3 THEN receipt END FROM outbox_tasks WHERE seq = ?2

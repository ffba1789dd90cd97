-- Returns a replayed event to its last delivery.
UPDATE outbox_tasks SET status = 'PUBLISHED', settled_at = ?2, receipt = ?3 WHERE seq = ?1

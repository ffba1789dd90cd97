-- A row that was made PUBLISHED or FAILED without the trigger outbox_changed. This fires it.
UPDATE outbox_tasks SET status = status WHERE seq = ?1 AND settled_at IS NULL AND status IN ('PUBLISHED', 'FAILED')

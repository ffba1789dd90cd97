-- Returns a row if queue ?1 has neither a stored ordering mode nor retried rows. CASE keeps SQLite from searching first.
SELECT 1 FROM outbox_queues
WHERE queue = ?1 AND CASE WHEN ordered IS NULL THEN NOT EXISTS (
    SELECT 1 FROM outbox_tasks INDEXED BY outbox_due
    WHERE queue = ?1 AND settled_at IS NULL AND available_at < 9223372036854775807 AND last_error IS NOT NULL) END

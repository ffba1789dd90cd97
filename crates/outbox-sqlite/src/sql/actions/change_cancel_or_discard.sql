-- Cancels or discards a row, and starts its retention period.
UPDATE outbox_tasks SET status = 'FAILED', failed_at = NULL, settled_at = ?2, updated_at = ?2, receipt = ?3 WHERE seq = ?1

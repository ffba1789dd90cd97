DELETE FROM outbox_acked WHERE rowid IN (SELECT rowid FROM outbox_acked WHERE queue = ?1 LIMIT ?2)
RETURNING queue, job_type, retry_count, duration_ms

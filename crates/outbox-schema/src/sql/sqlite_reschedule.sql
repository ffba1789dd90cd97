-- Like postgres_reschedule.sql, but in milliseconds.
UPDATE {table} SET status = 'PENDING', settled_at = 0, last_error = NULL,
    available_at = min(221845305600000, coalesce(?2, CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) + ?3))
WHERE id = ?1 AND status = 'PENDING'

-- Like postgres_reschedule.sql, but in milliseconds.
UPDATE {qualifier}outbox_waiting_jobs SET available_at = coalesce(?2, CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) + ?3)
WHERE id = ?1 RETURNING id

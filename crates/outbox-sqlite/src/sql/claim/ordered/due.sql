-- Of two upper bounds, SQLite ends an index scan at the first. The condition of the partial index must therefore come second, or
-- the scan would read all future rows.
SELECT seq, aggregate_type, aggregate_id, status = 'PROCESSING', lost_count, coalesce(octet_length(payload), 0)
FROM outbox_tasks INDEXED BY outbox_due
WHERE queue = ?1 AND settled_at IS NULL AND available_at <= ?3 AND available_at < 9223372036854775807
  AND status IN ('PENDING', 'PROCESSING')
ORDER BY available_at, seq
LIMIT ?2

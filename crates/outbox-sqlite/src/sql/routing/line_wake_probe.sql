-- Makes one row of the line ?2 in queue ?1 due at the time ?4: the least attempted of the newest ?3.
-- With an equality instead of the range, SQLite would read the whole line.
UPDATE outbox_tasks SET available_at = ?4
WHERE seq = (
    SELECT seq FROM (
        SELECT seq, retry_count FROM outbox_tasks INDEXED BY outbox_due
        WHERE queue = ?1 AND settled_at IS NULL AND available_at >= ?2 AND available_at <= ?2 AND available_at < 9223372036854775807
            AND status = 'PENDING' AND last_error IS NOT NULL
        ORDER BY available_at DESC, seq DESC LIMIT ?3)
    ORDER BY retry_count, seq DESC LIMIT 1)
RETURNING seq

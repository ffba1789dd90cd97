-- Returns the first ?5 rows of the line ?2 in queue ?1 whose seqs lie between ?3 and ?4.
SELECT seq, event_type, retry_count FROM outbox_tasks INDEXED BY outbox_due
WHERE queue = ?1 AND settled_at IS NULL AND available_at = ?2 AND seq BETWEEN ?3 AND ?4
    AND available_at < 9223372036854775807 AND status = 'PENDING' AND last_error IS NOT NULL
ORDER BY seq LIMIT ?5

-- Makes the first ?3 rows of the line ?2 in queue ?1 due at the time ?4, from the seq ?5 on.
UPDATE outbox_tasks SET available_at = ?4
WHERE seq IN (
    SELECT seq FROM outbox_tasks INDEXED BY outbox_due
    WHERE queue = ?1 AND settled_at IS NULL AND available_at = ?2 AND seq >= ?5 AND available_at < 9223372036854775807
        AND status = 'PENDING' AND last_error IS NOT NULL
    ORDER BY seq LIMIT ?3)
RETURNING seq

-- Lists the rows that are due at ?4, from the available_at ?2 and the seq ?3 on. A comparison of row values
-- would read all rows with that time. See due.sql for the order of the conditions.
WITH due AS NOT MATERIALIZED (
    SELECT available_at, seq, status = 'PENDING', last_error IS NOT NULL, priority, aggregate_type, aggregate_id,
        lost_count, coalesce(octet_length(payload), 0)
    FROM outbox_tasks INDEXED BY outbox_due
    WHERE queue = ?1 AND settled_at IS NULL AND available_at <= ?4 AND available_at < 9223372036854775807)
SELECT * FROM due WHERE available_at = ?2 AND seq >= ?3
UNION ALL
SELECT * FROM due WHERE available_at > ?2
ORDER BY available_at, seq

-- Lists the rows that became due between ?2 and ?3. The second column marks those that have had an attempt. Unless ?4 is NULL, it
-- also marks the delayed rows that precede the ready row number ?4. See due.sql for the order of the conditions.
SELECT available_at,
    status = 'PENDING' AND (last_error IS NOT NULL OR ?4 IS NOT NULL AND aggregate_type <> 'outbox-unique' AND seq <= coalesce((
        SELECT seq FROM outbox_tasks INDEXED BY outbox_ready WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NULL
        ORDER BY seq LIMIT 1 OFFSET coalesce(?4, 1) - 1), 0)),
    seq, aggregate_type, aggregate_id, priority, lost_count, coalesce(octet_length(payload), 0)
FROM outbox_tasks INDEXED BY outbox_due
WHERE queue = ?1 AND settled_at IS NULL AND available_at >= ?2 AND available_at <= ?3 AND available_at < 9223372036854775807
ORDER BY available_at, seq

-- Lists the rows that became due between ?2 and ?3. The second column marks those that have had an attempt. It also marks the
-- delayed rows that precede the ready row number ?4, unless a ready row up to that one has the same key. ?4 is 0 in an unordered
-- queue. See due.sql for the order of the conditions.
WITH first_ready AS MATERIALIZED (
    SELECT seq, aggregate_type, aggregate_id FROM outbox_tasks INDEXED BY outbox_ready
    WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NULL
    ORDER BY seq LIMIT ?4)
SELECT available_at,
    CASE WHEN status <> 'PENDING' THEN false
        WHEN last_error IS NOT NULL THEN true
        WHEN aggregate_type = 'outbox-unique' OR seq > coalesce((SELECT max(seq) FROM first_ready HAVING count(*) = ?4), 0) THEN false
        WHEN (aggregate_type, aggregate_id) IN (SELECT aggregate_type, aggregate_id FROM first_ready) THEN false
        ELSE true END,
    seq, aggregate_type, aggregate_id, priority, lost_count, coalesce(octet_length(payload), 0)
FROM outbox_tasks INDEXED BY outbox_due
WHERE queue = ?1 AND settled_at IS NULL AND available_at >= ?2 AND available_at <= ?3 AND available_at < 9223372036854775807
ORDER BY available_at, seq

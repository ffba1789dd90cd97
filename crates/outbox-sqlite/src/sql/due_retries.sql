-- Lists the rows that became due between ?2 and ?3. The second column marks those that have had an attempt. See due.sql for the
-- order of the conditions.
SELECT available_at, status = 'PENDING' AND last_error IS NOT NULL,
    seq, aggregate_type, aggregate_id, priority, lost_count, coalesce(octet_length(payload), 0)
FROM outbox_tasks INDEXED BY outbox_due
WHERE queue = ?1 AND settled_at IS NULL AND available_at >= ?2 AND available_at <= ?3 AND available_at < 9223372036854775807
ORDER BY available_at, seq

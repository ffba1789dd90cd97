-- Lists the parked, retried and delayed rows of a key. The last column marks the delayed rows, which do not block their key.
SELECT seq, status = 'PROCESSING', available_at < 9223372036854775807, lost_count, coalesce(octet_length(payload), 0),
    available_at < 9223372036854775807 AND last_error IS NULL
FROM outbox_tasks INDEXED BY outbox_parked
WHERE queue = ?1 AND aggregate_type = ?2 AND aggregate_id = ?3 AND seq >= ?4
  AND settled_at IS NULL AND available_at IS NOT NULL AND status IN ('PENDING', 'PROCESSING')
ORDER BY seq

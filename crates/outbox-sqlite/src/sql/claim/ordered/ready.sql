SELECT seq, aggregate_type, aggregate_id, status = 'PROCESSING', lost_count, coalesce(octet_length(payload), 0)
FROM outbox_tasks INDEXED BY outbox_ready
WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NULL AND status IN ('PENDING', 'PROCESSING')
ORDER BY seq
LIMIT ?2

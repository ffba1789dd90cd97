SELECT aggregate_type, aggregate_id, seq, status = 'PENDING'
FROM outbox_tasks INDEXED BY outbox_ready
WHERE queue = ?1 AND seq >= ?2 AND settled_at IS NULL AND available_at IS NULL AND status IN ('PENDING', 'PROCESSING')
ORDER BY seq

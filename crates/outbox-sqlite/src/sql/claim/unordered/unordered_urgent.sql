SELECT seq, priority, lost_count, coalesce(octet_length(payload), 0), aggregate_type, aggregate_id
FROM outbox_tasks INDEXED BY outbox_urgent
WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NULL AND priority > 0 AND status = 'PENDING'
ORDER BY priority DESC, seq
LIMIT ?2

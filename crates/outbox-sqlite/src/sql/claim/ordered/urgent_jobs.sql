SELECT seq, priority, lost_count, coalesce(octet_length(payload), 0)
FROM outbox_tasks INDEXED BY outbox_urgent_jobs
WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NULL AND priority > 0 AND aggregate_type = 'outbox-job'
  AND status = 'PENDING'
ORDER BY priority DESC, seq
LIMIT ?2

SELECT seq
FROM outbox_tasks INDEXED BY outbox_failed
WHERE queue = ?1 AND failed_at IS NOT NULL AND failed_at < ?2 AND status IN ('PUBLISHED', 'FAILED')
  AND NOT EXISTS (SELECT 1 FROM outbox_action_selection AS s WHERE s.id = outbox_tasks.id)
LIMIT ?3

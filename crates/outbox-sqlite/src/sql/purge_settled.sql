DELETE FROM outbox_tasks
WHERE seq IN (
    SELECT seq
    FROM outbox_tasks INDEXED BY outbox_settled
    WHERE queue = ?1 AND settled_at IS NOT NULL AND failed_at IS NULL AND settled_at < ?2 AND status IN ('PUBLISHED', 'FAILED')
      AND NOT EXISTS (SELECT 1 FROM outbox_action_selection AS s WHERE s.id = outbox_tasks.id)
    ORDER BY settled_at
    LIMIT ?3)

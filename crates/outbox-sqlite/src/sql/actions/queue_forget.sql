-- Unregisters a queue, unless it still has unsettled events or dead letters.
DELETE FROM outbox_queues
WHERE queue = ?1
  AND NOT EXISTS (SELECT 1 FROM outbox_tasks WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NULL)
  AND NOT EXISTS (SELECT 1 FROM outbox_tasks WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NOT NULL)
  AND NOT EXISTS (SELECT 1 FROM outbox_tasks WHERE queue = ?1 AND failed_at IS NOT NULL)

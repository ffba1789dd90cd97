-- Repairs a row that became PUBLISHED or FAILED without firing the trigger outbox_changed. This no-op update
-- fires the trigger.
UPDATE outbox_tasks SET status = status WHERE seq = ?1 AND settled_at IS NULL AND status IN ('PUBLISHED', 'FAILED')

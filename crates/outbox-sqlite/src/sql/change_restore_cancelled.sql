-- Clearing settled_at here keeps the attempt counts.
UPDATE outbox_tasks SET status = 'PENDING', settled_at = NULL WHERE seq = ?1

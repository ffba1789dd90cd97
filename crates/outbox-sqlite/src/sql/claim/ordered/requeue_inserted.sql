-- Requeues rows that were inserted as PENDING with a settled_at, such as copies of delivered rows. The no-op
-- update fires the trigger outbox_changed, which requeues each row.
UPDATE outbox_tasks SET status = status
WHERE seq IN (
    SELECT seq
    FROM outbox_tasks INDEXED BY outbox_put_back
    WHERE queue = ?1 AND status = 'PENDING' AND settled_at IS NOT NULL
    ORDER BY seq
    LIMIT ?2)

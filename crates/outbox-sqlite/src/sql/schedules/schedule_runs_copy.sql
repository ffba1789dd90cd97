-- Copies the results of the runs of schedule ?1 from their events.
UPDATE outbox_schedule_runs AS run
SET (status, settled_at, failed_at, retry_count) = (SELECT status, settled_at, failed_at, retry_count FROM outbox_tasks WHERE id = run.id)
WHERE name = ?1 AND status <> 'PUBLISHED'
    AND EXISTS (SELECT 1 FROM outbox_tasks AS t WHERE t.id = run.id AND t.settled_at IS NOT run.settled_at)

-- Returns the latest ?2 runs of schedule ?1. A run has the state of its event, or the recorded result if the event was deleted.
SELECT run.id, run.scheduled_at, run.is_manual,
    coalesce(t.status, CASE WHEN run.settled_at IS NOT NULL THEN run.status END),
    CASE WHEN t.id IS NULL THEN run.failed_at ELSE t.failed_at END IS NOT NULL,
    CASE WHEN t.id IS NULL THEN run.settled_at ELSE t.settled_at END,
    coalesce(t.retry_count, run.retry_count), t.last_error
FROM outbox_schedule_runs AS run LEFT JOIN outbox_tasks AS t ON t.id = run.id
WHERE run.name = ?1 ORDER BY run.scheduled_at DESC, run.enqueued_at DESC LIMIT ?2

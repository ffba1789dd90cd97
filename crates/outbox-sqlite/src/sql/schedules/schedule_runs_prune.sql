-- Keeps the runs of schedule ?1 from the hour before ?2, the latest 100, and the latest one that has completed.
DELETE FROM outbox_schedule_runs
WHERE name = ?1 AND scheduled_at < ?2 - 3600000 AND enqueued_at < ?2 - 3600000
    AND scheduled_at < (SELECT scheduled_at FROM outbox_schedule_runs WHERE name = ?1 ORDER BY scheduled_at DESC LIMIT 1 OFFSET 99)
    AND scheduled_at IS NOT (
        SELECT max(scheduled_at) FROM outbox_schedule_runs WHERE name = ?1 AND status = 'PUBLISHED')

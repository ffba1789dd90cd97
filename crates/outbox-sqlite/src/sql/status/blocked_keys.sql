-- Lists blocked keys with their blocking event, if it still exists. Keys that need operator action come
-- first, then those blocked the longest. Considers at most 2,000 keys. ?2 is the current time.
--
-- In a job queue, a key is blocked only if it waits for a retry or a dead letter. Running, snoozed and requeued
-- jobs have entries too, as do jobs without a key, so up to 20,000 entries are read.
SELECT b.queue, b.aggregate_type, b.aggregate_id, ?2 - b.since, coalesce(b.last_error, b.reason), b.id, b.event_type,
    b.status, b.is_failed, b.hold_after
FROM (
    SELECT k.*, t.id, t.event_type, t.status, t.failed_at IS NOT NULL AS is_failed, t.last_error
    FROM (
        SELECT * FROM (SELECT * FROM outbox_blocked_keys WHERE released = 0 LIMIT 20000)
        WHERE queue NOT IN (SELECT queue FROM outbox_queues WHERE job_policy IS NOT NULL) OR aggregate_type <> 'outbox-job' AND (
            SELECT failed_at IS NOT NULL OR status = 'PENDING' AND retry_count > 0 AND held_since IS NULL
            FROM outbox_tasks WHERE seq = hold_after)
        LIMIT 2000) AS k
    LEFT JOIN outbox_tasks AS t ON t.seq = k.hold_after
    ORDER BY t.id IS NULL OR t.failed_at IS NOT NULL DESC, k.since LIMIT ?1) AS b

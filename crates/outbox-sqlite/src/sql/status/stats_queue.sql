-- Returns the statistics of queue ?1. Counts are capped at ?2, and at most ?3 blocked keys are inspected.
-- The sixth column is the time when the oldest pending event started waiting. It considers ready, due and
-- snoozed events, and the first event of each blocked key. A delayed event counts as waiting from its due
-- time. If its key is blocked, the wait may be measured from when the key became blocked.
-- Running and snoozed jobs are not waiting, but the jobs behind them are.
SELECT
    (SELECT count(*) FROM (
        SELECT 1 FROM outbox_tasks INDEXED BY outbox_ready
        WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NULL LIMIT ?2)),
    (SELECT count(*) FROM (
        SELECT 1 FROM outbox_tasks INDEXED BY outbox_parked
        WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NOT NULL LIMIT ?2)),
    (SELECT coalesce(sum(task_count), 0) FROM outbox_claims WHERE queue = ?1),
    (SELECT count(*) FROM (
        SELECT 1 FROM outbox_tasks INDEXED BY outbox_failed WHERE queue = ?1 AND failed_at IS NOT NULL LIMIT ?2)),
    -- Do not count unblocked keys that have no recorded error. Their entries exist only to keep requeued
    -- events in order. In a job queue, count the same keys as blocked_keys.sql. A key in an endpoint's line
    -- only waits for its turn.
    (SELECT count(*) FROM (SELECT * FROM outbox_blocked_keys WHERE queue = ?1 AND (released = 0 OR reason IS NOT NULL) LIMIT ?2)
        WHERE NOT has_jobs AND reason IS NOT 'waiting for its endpoint'
          OR has_jobs AND released = 0 AND aggregate_type <> 'outbox-job' AND (
            SELECT failed_at IS NOT NULL OR status = 'PENDING' AND retry_count > 0 AND held_since IS NULL
            FROM outbox_tasks WHERE seq = hold_after)),
    (SELECT min(since) FROM (
        SELECT * FROM (
            SELECT created_at AS since FROM outbox_tasks INDEXED BY outbox_ready
            WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NULL AND status = 'PENDING'
            ORDER BY seq LIMIT 1)
        UNION ALL SELECT * FROM (
            SELECT available_at FROM outbox_tasks INDEXED BY outbox_due
            WHERE queue = ?1 AND settled_at IS NULL AND status = 'PENDING'
              AND available_at <= CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) AND available_at < 9223372036854775807
            ORDER BY available_at LIMIT 1)
        UNION ALL SELECT * FROM (
            SELECT held_since FROM outbox_tasks INDEXED BY outbox_held
            WHERE queue = ?1 AND settled_at IS NULL AND held_since IS NOT NULL AND NOT has_jobs
            ORDER BY held_since LIMIT 1)
        UNION ALL SELECT (
            SELECT min(iif(t.available_at = 9223372036854775807, t.updated_at, 9223372036854775807), max(b.since, t.created_at))
            FROM outbox_tasks AS t INDEXED BY outbox_parked
            WHERE t.queue = b.queue AND t.aggregate_type = b.aggregate_type AND t.aggregate_id = b.aggregate_id
              AND t.seq >= b.follow_from AND t.settled_at IS NULL AND t.available_at IS NOT NULL
              AND (t.available_at = 9223372036854775807 OR t.last_error IS NOT NULL)
              AND (NOT has_jobs OR t.status = 'PENDING' AND t.held_since IS NULL)
            ORDER BY t.seq LIMIT 1)
        FROM (SELECT * FROM outbox_blocked_keys WHERE queue = ?1 LIMIT ?3) AS b)),
    coalesce((SELECT seq FROM sqlite_sequence WHERE name = 'outbox_tasks'), 0),
    coalesce((SELECT paused FROM outbox_queues WHERE queue = ?1), 0),
    CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER),
    -- A job that was cancelled while it ran keeps its claim until its worker reports.
    (SELECT count(*) FROM outbox_claims AS c WHERE queue = ?1 AND job_id IS NOT NULL AND NOT EXISTS (
        SELECT 1 FROM outbox_tasks WHERE seq = c.seq_from AND claim_token = c.token AND status = 'PROCESSING'))
FROM (SELECT count(job_policy) AS has_jobs FROM outbox_queues WHERE queue = ?1)

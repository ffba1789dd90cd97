-- Returns the oldest unfinished row of each kind in queue ?1. OutstandingWork in outbox-store describes the kinds. At most ?2
-- rows are read per index, and ?3 is the current time. ?4 is the last_error of a snoozed job.
WITH this AS MATERIALIZED (SELECT count(job_policy) AS has_jobs FROM outbox_queues WHERE queue = ?1),
ready AS MATERIALIZED (
    SELECT seq, status, claim_token, created_at, updated_at FROM outbox_tasks INDEXED BY outbox_ready
    WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NULL ORDER BY seq LIMIT ?2),
timed AS MATERIALIZED (
    SELECT seq, status, claim_token, created_at, updated_at, available_at, held_since, max(retry_count, lost_count) AS failures,
        last_error = ?4 AS was_snoozed
    FROM outbox_tasks INDEXED BY outbox_due
    WHERE queue = ?1 AND settled_at IS NULL AND available_at < 9223372036854775807 ORDER BY available_at LIMIT ?2),
parked AS MATERIALIZED (
    SELECT seq, aggregate_type, aggregate_id, status, claim_token, updated_at, available_at
    FROM outbox_tasks INDEXED BY outbox_parked WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NOT NULL LIMIT ?2),
snoozed AS MATERIALIZED (
    SELECT seq, created_at, held_since FROM outbox_tasks INDEXED BY outbox_held
    WHERE queue = ?1 AND settled_at IS NULL AND held_since IS NOT NULL ORDER BY held_since LIMIT ?2),
-- A short run must not interrupt the report of jobs that keep snoozing or failing, but a long one may well succeed.
recently_run AS MATERIALIZED (SELECT * FROM timed WHERE status = 'PENDING' OR updated_at > ?3 - 120000),
snoozed_again AS MATERIALIZED (
    SELECT seq, created_at, first_at, last_at
    FROM (SELECT seq, created_at FROM this, snoozed WHERE has_jobs UNION SELECT seq, created_at FROM recently_run WHERE was_snoozed)
    CROSS JOIN outbox_snoozes USING (seq) WHERE count > 1),
retried AS MATERIALIZED (SELECT * FROM recently_run WHERE failures > 0 AND held_since IS NULL),
-- The keys that have a parked row, each with its first such row.
waiting_keys AS MATERIALIZED (
    SELECT b.released, b.hold_after, follower.seq AS follower_seq, max(b.since, follower.created_at) AS waits_since
    FROM (SELECT * FROM (SELECT * FROM outbox_blocked_keys WHERE queue = ?1 LIMIT ?2 * 10) ORDER BY since LIMIT ?2) AS b
    CROSS JOIN outbox_tasks AS follower ON follower.seq = (
        SELECT seq FROM outbox_tasks AS t INDEXED BY outbox_parked
        WHERE t.queue = b.queue AND t.aggregate_type = b.aggregate_type AND t.aggregate_id = b.aggregate_id
          AND t.seq >= b.follow_from AND t.settled_at IS NULL AND t.available_at IS NOT NULL
          AND +t.available_at = 9223372036854775807
        ORDER BY t.seq LIMIT 1)),
-- The last column is the seq of a row that has the key, because a blocking event may no longer exist.
found (kind, since, seq, key_seq) AS (
    -- Cancelled and discarded rows are in the same index.
    SELECT * FROM (
        SELECT 'delivered', settled_at, 0, 0 FROM (
            SELECT settled_at, status FROM outbox_tasks INDEXED BY outbox_settled
            WHERE queue = ?1 AND settled_at IS NOT NULL AND failed_at IS NULL ORDER BY settled_at DESC LIMIT ?2)
        WHERE status = 'PUBLISHED' LIMIT 1)
    UNION ALL SELECT * FROM (
        SELECT 'ready', created_at, seq, seq FROM ready WHERE status IN ('PENDING', 'PROCESSING') ORDER BY seq LIMIT 1)
    UNION ALL
    SELECT 'due', available_at, seq, seq FROM timed WHERE available_at <= ?3 AND status IN ('PENDING', 'PROCESSING')
    UNION ALL
    SELECT 'unblocked', waits_since, follower_seq, follower_seq FROM waiting_keys WHERE released = 1
    UNION ALL
    SELECT CASE WHEN head.failed_at IS NOT NULL THEN 'failed_blocker'
            WHEN has_jobs AND head.status = 'PROCESSING' THEN 'running_blocker' ELSE 'other_blocker' END,
        -- The `since` of a key with events remains when the key moves on to its next blocking event.
        max(waits_since, CASE WHEN has_jobs THEN waits_since ELSE coalesce(
            head.failed_at, head.held_since, CASE WHEN head.retry_count <= 1 THEN head.updated_at END, waits_since) END),
        hold_after, follower_seq
    FROM this, waiting_keys LEFT JOIN outbox_tasks AS head ON head.seq = hold_after WHERE released = 0
    UNION ALL
    SELECT 'stranded', updated_at, seq, seq FROM (
        SELECT seq, claim_token, updated_at FROM ready WHERE status = 'PROCESSING'
        UNION SELECT seq, claim_token, updated_at FROM timed WHERE status = 'PROCESSING'
        UNION SELECT seq, claim_token, updated_at FROM parked WHERE status = 'PROCESSING')
    WHERE NOT EXISTS (SELECT 1 FROM outbox_claims WHERE token = claim_token)
    UNION ALL
    SELECT 'stranded', updated_at, seq, seq FROM parked AS p
    WHERE status = 'PENDING' AND available_at = 9223372036854775807 AND NOT EXISTS (
        SELECT 1 FROM outbox_blocked_keys AS b
        WHERE b.queue = ?1 AND b.aggregate_type = p.aggregate_type AND b.aggregate_id = p.aggregate_id)
    UNION ALL
    SELECT 'snoozed', held_since, seq, seq FROM this, snoozed WHERE NOT has_jobs
    UNION ALL
    SELECT 'snoozed', min(created_at, first_at), seq, seq FROM snoozed_again
    UNION ALL
    SELECT 'snoozed_again', ?3 - (last_at - first_at), seq, seq FROM snoozed_again
    UNION ALL
    SELECT 'retried', created_at, seq, seq FROM retried
    UNION ALL SELECT * FROM (
        SELECT 'second_latest_failure', updated_at, 0, 0 FROM retried ORDER BY updated_at DESC LIMIT 1 OFFSET 1)
    UNION ALL SELECT * FROM (
        SELECT 'failed_twice', created_at, 0, 0 FROM retried WHERE failures > 1 ORDER BY created_at DESC LIMIT 1))
-- With min(), SQLite takes the other columns from the row that has the minimum.
SELECT kind, ?3 - since, count, t.id, oldest.seq, k.aggregate_type, k.aggregate_id
FROM (SELECT kind, min(since) AS since, count(*) AS count, seq, key_seq FROM found GROUP BY kind) AS oldest
LEFT JOIN outbox_tasks AS t ON t.seq = oldest.seq
LEFT JOIN outbox_tasks AS k ON k.seq = oldest.key_seq

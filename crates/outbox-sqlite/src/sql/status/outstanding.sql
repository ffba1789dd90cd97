-- Returns the oldest unfinished row of each kind in queue ?1. OutstandingWork in outbox-store describes the kinds. At most ?2
-- rows are read per index, and ?3 is the current time. ?4 is the last_error of a snoozed job, ?5 and ?6 begin the reasons of a
-- returned job, and ?7 is OutstandingWork::SEVERAL. PostgreSQL's outstanding.sql explains the times.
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
    SELECT seq, held_since FROM outbox_tasks INDEXED BY outbox_held
    WHERE queue = ?1 AND settled_at IS NULL AND held_since IS NOT NULL ORDER BY held_since LIMIT ?2),
-- The keys that have a parked row, each with its first such row.
waiting_keys AS MATERIALIZED (
    SELECT b.released, b.hold_after, b.since AS blocked_since, follower.seq AS follower_seq,
        min(follower.updated_at, max(b.since, follower.created_at)) AS waits_since
    FROM (SELECT * FROM (SELECT * FROM outbox_blocked_keys WHERE queue = ?1 LIMIT ?2 * 10) ORDER BY since LIMIT ?2) AS b
    CROSS JOIN outbox_tasks AS follower ON follower.seq = (
        SELECT seq FROM outbox_tasks AS t INDEXED BY outbox_parked
        WHERE t.queue = b.queue AND t.aggregate_type = b.aggregate_type AND t.aggregate_id = b.aggregate_id
          AND t.seq >= b.follow_from AND t.settled_at IS NULL AND t.available_at IS NOT NULL
          AND +t.available_at = 9223372036854775807
        ORDER BY t.seq LIMIT 1)),
snoozes AS MATERIALIZED (
    SELECT seq, count, first_at, last_at, reason, running_since
    FROM (SELECT seq, NULL AS running_since FROM this, snoozed WHERE has_jobs
        UNION SELECT seq, CASE status WHEN 'PROCESSING' THEN updated_at END FROM timed WHERE was_snoozed)
    CROSS JOIN outbox_snoozes USING (seq)),
first_failures AS MATERIALIZED (
    SELECT t.seq, min(t.updated_at, coalesce((
        SELECT min(at) FROM (
            SELECT at, row_number() OVER (ORDER BY at DESC) AS position FROM outbox_tries WHERE seq = t.seq AND at >= t.created_at)
        WHERE position <= t.retry_count AND t.aggregate_type NOT GLOB 'endpoint:*'), t.updated_at)) AS first_at
    FROM (SELECT seq FROM timed WHERE failures > 0 UNION SELECT hold_after FROM waiting_keys WHERE released = 0) AS attempted
    CROSS JOIN outbox_tasks AS t ON t.seq = attempted.seq WHERE t.retry_count > 0 OR t.lost_count > 0),
retried AS MATERIALIZED (
    SELECT timed.*, ?3 - (CASE status WHEN 'PROCESSING' THEN updated_at ELSE min(max(available_at, first_at), ?3) END - first_at) AS retried_since
    FROM timed JOIN first_failures USING (seq) WHERE held_since IS NULL AND was_snoozed IS NOT 1),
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
    SELECT CASE WHEN released THEN 'unblocked' ELSE 'blocked' END, waits_since, follower_seq, follower_seq FROM waiting_keys
    UNION ALL
    SELECT CASE WHEN head.failed_at IS NOT NULL THEN 'failed_blocker'
            WHEN has_jobs AND head.status = 'PROCESSING' THEN 'running_blocker' ELSE 'other_blocker' END,
        max(waits_since, coalesce(head.failed_at,
            min(coalesce(first_failures.first_at, ?3), coalesce(snoozes.first_at, ?3),
                CASE WHEN has_jobs OR head.seq IS NULL THEN blocked_since ELSE head.updated_at END)
            + ?3 - min(coalesce(head.available_at, ?3), ?3))),
        hold_after, follower_seq
    FROM this, waiting_keys LEFT JOIN outbox_tasks AS head ON head.seq = hold_after
    LEFT JOIN first_failures ON first_failures.seq = hold_after LEFT JOIN snoozes ON snoozes.seq = hold_after
    WHERE released = 0 AND (has_jobs OR head.held_since IS NULL)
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
    SELECT CASE WHEN count >= ?7 AND (instr(reason, ?5) = 1 OR instr(reason, ?6) = 1) THEN 'returned' ELSE 'polling' END,
        ?3 - (last_at - first_at), seq, seq FROM snoozes
    WHERE running_since IS NULL OR running_since >= ?3 - 2 * (last_at - first_at) / max(count - 1, 1)
    UNION ALL
    SELECT 'retried', retried_since, seq, seq FROM retried
    UNION ALL SELECT * FROM (
        SELECT 'several_retried', retried_since, seq, seq FROM retried ORDER BY retried_since LIMIT 1 OFFSET ?7 - 1)
    UNION ALL SELECT * FROM (
        SELECT 'several_failed', updated_at, 0, 0 FROM retried WHERE status = 'PENDING' OR updated_at > ?3 - 120000
        ORDER BY updated_at DESC LIMIT 1 OFFSET ?7 - 1))
-- With min(), SQLite takes the other columns from the row that has the minimum.
SELECT kind, ?3 - since, count, t.id, oldest.seq, k.aggregate_type, k.aggregate_id
FROM (SELECT kind, min(since) AS since, count(*) AS count, seq, key_seq FROM found GROUP BY kind) AS oldest
LEFT JOIN outbox_tasks AS t ON t.seq = oldest.seq
LEFT JOIN outbox_tasks AS k ON k.seq = oldest.key_seq

-- Returns the oldest unfinished row of each kind in queue ?1. OutstandingWork in outbox-store describes the kinds. At most ?2
-- rows are read per index, or ?4 failed rows. ?3 is the current time. ?5 and ?6 begin the reasons of a returned job, and ?7
-- is OutstandingWork::SEVERAL. ?8 lists types and the milliseconds since a success. PostgreSQL's outstanding.sql explains the times.
WITH this AS MATERIALIZED (SELECT count(job_policy) AS has_jobs FROM outbox_queues WHERE queue = ?1),
ready AS MATERIALIZED (
    SELECT seq, status, claim_token, created_at, updated_at FROM outbox_tasks INDEXED BY outbox_ready
    WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NULL ORDER BY seq LIMIT ?2),
due AS MATERIALIZED (
    SELECT seq, status, claim_token, updated_at, available_at FROM outbox_tasks INDEXED BY outbox_due
    WHERE queue = ?1 AND settled_at IS NULL AND available_at <= ?3 AND available_at < 9223372036854775807
    ORDER BY available_at LIMIT ?2),
parked AS MATERIALIZED (
    SELECT seq, aggregate_type, aggregate_id, status, claim_token, updated_at, available_at
    FROM outbox_tasks INDEXED BY outbox_parked WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NOT NULL LIMIT ?2),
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
tried AS NOT MATERIALIZED (
    SELECT seq, kind, first_at, last_at, span, coalesce(event_type, '') AS event_type, retry_count, lost_count,
        CASE status WHEN 'PROCESSING' THEN max(?3 - max(updated_at, last_at), 0) ELSE 0 END AS running_for
    FROM outbox_ages AS age CROSS JOIN outbox_tasks USING (seq) WHERE age.queue = ?1 AND is_current AND settled_at IS NULL),
failed AS MATERIALIZED (
    SELECT *, first_at + running_for AS since, row_number() OVER (ORDER BY first_at) AS position
    FROM (SELECT * FROM tried WHERE kind = 'failed' ORDER BY first_at LIMIT ?4)),
published AS NOT MATERIALIZED (
    SELECT coalesce(event_type, '') AS event_type, settled_at FROM (
        SELECT event_type, settled_at, status, receipt FROM outbox_tasks INDEXED BY outbox_settled
        WHERE queue = ?1 AND settled_at IS NOT NULL AND failed_at IS NULL ORDER BY settled_at DESC LIMIT ?2)
    WHERE status = 'PUBLISHED' AND coalesce(receipt, '') NOT GLOB 'merged into *'),
successes AS MATERIALIZED (
    SELECT event_type, max(settled_at) AS succeeded_at, max(settled_at) FILTER (WHERE position = ?7) AS several_succeeded_at FROM (
        SELECT *, row_number() OVER (PARTITION BY event_type ORDER BY settled_at DESC) AS position FROM published
        UNION ALL SELECT value ->> 0, ?3 - value ->> 1, row_number() OVER (PARTITION BY value ->> 0 ORDER BY value ->> 1) FROM json_each(?8))
    GROUP BY event_type),
-- The last column is the seq of a row that has the key, because a blocking event may no longer exist.
found (kind, since, seq, key_seq) AS (
    SELECT * FROM (SELECT 'delivered', settled_at, 0, 0 FROM published LIMIT 1)
    UNION ALL SELECT * FROM (
        SELECT 'ready', created_at, seq, seq FROM ready WHERE status IN ('PENDING', 'PROCESSING') ORDER BY seq LIMIT 1)
    UNION ALL SELECT 'unchanged', updated_at, seq, seq FROM ready
    UNION ALL SELECT 'due', available_at, seq, seq FROM due WHERE status IN ('PENDING', 'PROCESSING')
    UNION ALL
    SELECT CASE WHEN released THEN 'unblocked' ELSE 'blocked' END, waits_since, follower_seq, follower_seq FROM waiting_keys
    UNION ALL
    SELECT CASE WHEN head.failed_at IS NOT NULL THEN 'failed_blocker'
            WHEN has_jobs AND head.status = 'PROCESSING' THEN 'running_blocker' ELSE 'other_blocker' END,
        max(waits_since, coalesce(head.failed_at,
            min((SELECT coalesce(min(first_at), ?3) FROM outbox_ages WHERE seq = hold_after AND is_current),
                CASE WHEN has_jobs OR head.seq IS NULL THEN blocked_since ELSE head.updated_at END)
            + ?3 - min(coalesce(head.available_at, ?3), ?3))),
        hold_after, follower_seq
    FROM this, waiting_keys LEFT JOIN outbox_tasks AS head ON head.seq = hold_after
    WHERE released = 0 AND (has_jobs OR head.held_since IS NULL)
    UNION ALL
    SELECT 'stranded', updated_at, seq, seq FROM (
        SELECT seq, claim_token, updated_at FROM ready WHERE status = 'PROCESSING'
        UNION SELECT seq, claim_token, updated_at FROM due WHERE status = 'PROCESSING'
        UNION SELECT seq, claim_token, updated_at FROM parked WHERE status = 'PROCESSING')
    WHERE NOT EXISTS (SELECT 1 FROM outbox_claims WHERE token = claim_token)
    UNION ALL
    SELECT 'stranded', updated_at, seq, seq FROM parked AS p
    WHERE status = 'PENDING' AND available_at = 9223372036854775807 AND NOT EXISTS (
        SELECT 1 FROM outbox_blocked_keys AS b
        WHERE b.queue = ?1 AND b.aggregate_type = p.aggregate_type AND b.aggregate_id = p.aggregate_id)
    UNION ALL SELECT * FROM (
        SELECT 'snoozed', held_since, seq, seq FROM outbox_tasks INDEXED BY outbox_held
        WHERE queue = ?1 AND settled_at IS NULL AND held_since IS NOT NULL ORDER BY held_since LIMIT (SELECT NOT has_jobs FROM this))
    UNION ALL
    SELECT CASE WHEN count >= ?7 AND (instr(reason, ?5) = 1 OR instr(reason, ?6) = 1) THEN 'returned' ELSE 'polling' END,
        ?3 - span, seq, seq
    FROM (SELECT seq, running_for, last_at - first_at AS span FROM tried WHERE kind = 'snoozed' ORDER BY tried.span DESC LIMIT ?2)
    LEFT JOIN outbox_snoozes USING (seq) WHERE running_for <= 2 * span / max(coalesce(count, 0) - 1, 1)
    UNION ALL SELECT 'retried', since, seq, seq FROM failed
    UNION ALL SELECT 'lost', since, seq, seq FROM failed WHERE lost_count > 0
    UNION ALL SELECT * FROM (
        SELECT 'several_retried', since, seq, seq FROM (
            SELECT *, sum((several_succeeded_at >= first_at) IS NOT 1) OVER (PARTITION BY event_type) AS new_failures
            FROM failed LEFT JOIN successes USING (event_type) WHERE (retry_count, lost_count) <> (0, 1))
        WHERE (succeeded_at >= first_at AND new_failures <= ?7 * ?7 AND position <= ?4 - ?7) IS NOT 1
        ORDER BY since LIMIT 1 OFFSET ?7 - 1)
    UNION ALL SELECT * FROM (
        SELECT 'several_failed', last_at, 0, 0 FROM failed WHERE running_for < 120000 ORDER BY last_at DESC LIMIT 1 OFFSET ?7 - 1))
-- With min(), SQLite takes the other columns from the row that has the minimum.
SELECT kind, ?3 - since, count, t.id, oldest.seq, k.aggregate_type, k.aggregate_id
FROM (SELECT kind, min(since) AS since, count(*) AS count, seq, key_seq FROM found GROUP BY kind) AS oldest
LEFT JOIN outbox_tasks AS t ON t.seq = oldest.seq
LEFT JOIN outbox_tasks AS k ON k.seq = oldest.key_seq

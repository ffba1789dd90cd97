-- Counts the ready, delayed, retrying, snoozed and running events of queue ?1, with the scans of find_events.sql. Each count is
-- followed by whether its scan stopped at the limit of ?2 rows. ?3 is the current time.
SELECT ready.events, ready.scanned >= ?2, later.delayed, later.scanned >= ?2, later.retrying, later.scanned >= ?2,
    snoozed.events, snoozed.scanned >= ?2, running.events, running.events >= ?2
FROM (
    SELECT count(*) FILTER (WHERE is_ready) AS events, count(*) AS scanned FROM (
        SELECT * FROM (
            SELECT status = 'PENDING' AS is_ready FROM outbox_tasks INDEXED BY outbox_ready
            WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NULL ORDER BY seq DESC LIMIT ?2)
        UNION ALL SELECT * FROM (
            SELECT status = 'PENDING' FROM outbox_tasks INDEXED BY outbox_due
            WHERE queue = ?1 AND settled_at IS NULL AND available_at <= ?3 AND available_at < 9223372036854775807
            ORDER BY available_at DESC, seq DESC LIMIT ?2)
        UNION ALL
        SELECT t.status = 'PENDING' AND t.available_at = 9223372036854775807
        FROM outbox_blocked_keys AS b LEFT JOIN outbox_tasks AS t INDEXED BY outbox_parked
            ON t.queue = b.queue AND t.aggregate_type = b.aggregate_type AND t.aggregate_id = b.aggregate_id
            AND t.seq >= b.follow_from AND t.settled_at IS NULL AND t.available_at IS NOT NULL
        WHERE b.queue = ?1
        LIMIT ?2)) AS ready,
    (SELECT count(*) FILTER (WHERE is_waiting AND retry_count = 0) AS delayed,
            count(*) FILTER (WHERE is_waiting AND retry_count > 0) AS retrying, count(*) AS scanned
        FROM (SELECT status = 'PENDING' AND held_since IS NULL AS is_waiting, retry_count FROM outbox_tasks INDEXED BY outbox_due
            WHERE queue = ?1 AND settled_at IS NULL AND available_at > ?3 AND available_at < 9223372036854775807
            ORDER BY available_at, seq LIMIT ?2)) AS later,
    (SELECT count(*) FILTER (WHERE is_snoozed) AS events, count(*) AS scanned
        FROM (SELECT status = 'PENDING' AND available_at > ?3 AND available_at < 9223372036854775807 AS is_snoozed
            FROM outbox_tasks INDEXED BY outbox_held
            WHERE queue = ?1 AND settled_at IS NULL AND held_since IS NOT NULL ORDER BY held_since DESC LIMIT ?2)) AS snoozed,
    (SELECT count(*) AS events FROM (
        SELECT 1 FROM outbox_claims AS c CROSS JOIN outbox_tasks AS t ON t.seq = c.seq_from AND t.claim_token = c.token
        WHERE c.queue = ?1 AND c.job_id IS NOT NULL AND t.status = 'PROCESSING' LIMIT ?2)) AS running

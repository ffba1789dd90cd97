-- Counts up to ?2 rows of queue ?1 that have been waiting since ?3. Snoozed jobs and deliveries to endpoints count only while they are due.
WITH this AS MATERIALIZED (SELECT count(job_policy) AS has_jobs FROM outbox_queues WHERE queue = ?1)
SELECT count(*) FROM (
    SELECT 1 FROM outbox_tasks INDEXED BY outbox_ready
    WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NULL AND created_at <= ?3
    UNION ALL
    SELECT 1 FROM outbox_tasks INDEXED BY outbox_due
    WHERE queue = ?1 AND settled_at IS NULL AND available_at < 9223372036854775807 AND available_at <= ?3
      AND (held_since IS NULL OR aggregate_type GLOB 'endpoint:*' OR (SELECT has_jobs FROM this))
    UNION ALL
    SELECT 1 FROM outbox_tasks INDEXED BY outbox_held
    WHERE queue = ?1 AND settled_at IS NULL AND held_since IS NOT NULL AND held_since <= ?3
      AND aggregate_type NOT GLOB 'endpoint:*' AND NOT (SELECT has_jobs FROM this)
    UNION ALL
    SELECT 1 FROM outbox_blocked_keys AS b CROSS JOIN outbox_tasks AS t INDEXED BY outbox_parked
    WHERE b.queue = ?1 AND b.aggregate_type NOT GLOB 'endpoint:*'
      AND t.queue = b.queue AND t.aggregate_type = b.aggregate_type AND t.aggregate_id = b.aggregate_id
      AND t.seq >= b.follow_from AND t.settled_at IS NULL AND t.available_at IS NOT NULL
      AND +t.available_at = 9223372036854775807 AND t.created_at <= ?3 AND t.held_since IS NULL
    LIMIT ?2)

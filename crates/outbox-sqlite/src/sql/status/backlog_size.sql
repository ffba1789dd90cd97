-- Counts up to ?2 rows of queue ?1 that have been waiting since ?3. Snoozed jobs and deliveries to endpoints count only while they are due.
--
-- Ready and due rows are counted in their indexes. The index of ready rows lacks created_at, so only the last
-- 1,000 rows that are old enough are read from the table. Rows that were inserted before them count as old.
WITH last_ready AS MATERIALIZED (
    SELECT count(*) AS size, min(seq) AS first_seq FROM (
        SELECT seq FROM outbox_tasks INDEXED BY outbox_ready
        WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NULL AND created_at <= ?3
        ORDER BY seq DESC LIMIT 1000)),
-- A postponed event waits from held_since instead of from its due time, so it is taken out of the due rows.
postponed AS MATERIALIZED (
    SELECT count(*) FILTER (WHERE held_since <= ?3) AS size, count(*) FILTER (WHERE available_at <= ?3) AS due
    FROM (
        SELECT held_since, available_at FROM outbox_tasks INDEXED BY outbox_held
        WHERE queue = (SELECT ?1 EXCEPT SELECT queue FROM outbox_queues WHERE job_policy IS NOT NULL)
          AND settled_at IS NULL AND held_since IS NOT NULL AND aggregate_type NOT GLOB 'endpoint:*'
        LIMIT ?2))
SELECT min(?2, count(*) + (SELECT size FROM last_ready) + (SELECT size - due FROM postponed)) FROM (
    SELECT 1 FROM outbox_tasks INDEXED BY outbox_ready
    WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NULL
      AND seq < (SELECT first_seq FROM last_ready WHERE size = 1000)
    UNION ALL
    SELECT 1 FROM outbox_tasks INDEXED BY outbox_due
    WHERE queue = ?1 AND settled_at IS NULL AND available_at <= ?3 AND available_at < 9223372036854775807
    UNION ALL
    SELECT 1 FROM outbox_blocked_keys AS b CROSS JOIN outbox_tasks AS t INDEXED BY outbox_parked
    WHERE b.queue = ?1 AND b.aggregate_type NOT GLOB 'endpoint:*'
      AND t.queue = b.queue AND t.aggregate_type = b.aggregate_type AND t.aggregate_id = b.aggregate_id
      AND t.seq >= b.follow_from AND t.settled_at IS NULL AND t.available_at IS NOT NULL
      AND +t.available_at = 9223372036854775807 AND t.created_at <= ?3 AND t.held_since IS NULL
    LIMIT ?2 + (SELECT due FROM postponed))

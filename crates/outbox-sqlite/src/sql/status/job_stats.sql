-- Returns three figures for queue ?1: the jobs on their last attempt, the jobs whose priority is ignored, and
-- when the oldest claimable job became due. Reads at most ?2 rows per index. ?3 is true if the queue is
-- ordered, ?4 is its max_retries, and ?5 is the current time. ?6 is its max_in_flight_per_key, or NULL.
WITH timed AS MATERIALIZED (
    SELECT available_at, aggregate_type, aggregate_id, seq, status, max(retry_count, lost_count) AS used, max_retries
    FROM outbox_tasks INDEXED BY outbox_due
    WHERE queue = ?1 AND settled_at IS NULL AND available_at < 9223372036854775807
    ORDER BY available_at LIMIT ?2),
-- Ready jobs, due jobs, and the parked jobs that are first in line for their key.
due AS (
    SELECT * FROM (
        SELECT created_at AS since, aggregate_type, aggregate_id, seq FROM outbox_tasks INDEXED BY outbox_ready
        WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NULL AND status = 'PENDING'
        ORDER BY seq LIMIT ?2)
    UNION ALL
    SELECT available_at, aggregate_type, aggregate_id, seq FROM timed WHERE status = 'PENDING' AND available_at <= ?5
    UNION ALL
    SELECT max(b.since, f.created_at), f.aggregate_type, f.aggregate_id, f.seq
    FROM (SELECT * FROM outbox_blocked_keys INDEXED BY outbox_released WHERE queue = ?1 AND released = 1 LIMIT ?2) AS b
    CROSS JOIN outbox_tasks AS f ON f.seq = (
        SELECT seq FROM outbox_tasks AS t INDEXED BY outbox_parked
        WHERE t.queue = b.queue AND t.aggregate_type = b.aggregate_type AND t.aggregate_id = b.aggregate_id
          AND t.seq >= b.follow_from AND t.settled_at IS NULL AND t.available_at IS NOT NULL
          AND (t.available_at = 9223372036854775807 OR t.last_error IS NOT NULL)
        ORDER BY t.seq LIMIT 1)
    WHERE f.available_at = 9223372036854775807),
full_keys AS (
    SELECT aggregate_type, aggregate_id FROM _outbox_job_slots WHERE ?6 IS NOT NULL AND queue = ?1 GROUP BY 1, 2 HAVING count(*) >= ?6)
SELECT
    (SELECT count(*) FROM timed WHERE used > 0 AND used >= coalesce(max_retries, ?4)),
    (SELECT count(*) FROM (
        SELECT aggregate_type FROM outbox_tasks INDEXED BY outbox_urgent
        WHERE ?3 AND queue = ?1 AND settled_at IS NULL AND available_at IS NULL AND priority > 0 LIMIT ?2)
     WHERE aggregate_type <> 'outbox-job'),
    (SELECT min(d.since) FROM due AS d
     WHERE NOT ?3 AND (d.aggregate_type, d.aggregate_id) NOT IN full_keys OR ?3 AND NOT EXISTS (
            SELECT 1 FROM outbox_claims WHERE queue = ?1 AND key_type = d.aggregate_type AND key_id = d.aggregate_id)
        AND NOT EXISTS (
            SELECT 1 FROM outbox_blocked_keys AS b
            WHERE b.queue = ?1 AND b.aggregate_type = d.aggregate_type AND b.aggregate_id = d.aggregate_id
              AND b.released = 0 AND b.hold_after < d.seq))

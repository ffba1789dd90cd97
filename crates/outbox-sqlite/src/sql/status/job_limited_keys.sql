-- Returns the keys of queue ?1 that have waiting jobs and at least ?2 leases. ?3 is the current time. The columns are those of
-- outstanding.sql.
WITH leases AS (
    SELECT aggregate_type, aggregate_id, claimed_at,
        first_value(job_id) OVER (PARTITION BY aggregate_type, aggregate_id ORDER BY claimed_at) AS oldest_id
    FROM _outbox_job_slots WHERE queue = ?1),
full_keys AS MATERIALIZED (
    SELECT aggregate_type, aggregate_id, oldest_id, max(claimed_at) AS last_start FROM leases GROUP BY 1, 2 HAVING count(*) >= ?2),
-- Claims do not park the first jobs with a priority.
unparked AS MATERIALIZED (
    SELECT * FROM (
        SELECT seq, aggregate_type, aggregate_id FROM outbox_tasks INDEXED BY outbox_urgent
        WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NULL AND priority > 0 LIMIT 1000)
    UNION ALL
    SELECT * FROM (
        SELECT seq, aggregate_type, aggregate_id FROM outbox_tasks INDEXED BY outbox_due
        WHERE queue = ?1 AND settled_at IS NULL AND available_at <= ?3 AND available_at < 9223372036854775807
          AND status = 'PENDING' LIMIT 1000))
SELECT 'limited', ?3 - max(last_start, iif(waiting.available_at <= ?3, waiting.available_at, waiting.created_at)) AS age,
    count(*) OVER (), oldest_id, waiting.seq, k.aggregate_type, k.aggregate_id
FROM full_keys AS k CROSS JOIN outbox_tasks AS waiting ON waiting.seq = coalesce(
    (SELECT seq FROM outbox_tasks AS t INDEXED BY outbox_followers
     WHERE t.queue = ?1 AND t.aggregate_type = k.aggregate_type AND t.aggregate_id = k.aggregate_id
       AND t.settled_at IS NULL AND t.available_at = 9223372036854775807
     ORDER BY t.seq LIMIT 1),
    (SELECT seq FROM unparked AS t WHERE t.aggregate_type = k.aggregate_type AND t.aggregate_id = k.aggregate_id))
ORDER BY age DESC, waiting.seq

-- Returns the keys of queue ?1 that have parked jobs and at least ?2 leases. ?3 is the current time. The columns are those of
-- outstanding.sql.
WITH leases AS (
    SELECT aggregate_type, aggregate_id, claimed_at,
        first_value(job_id) OVER (PARTITION BY aggregate_type, aggregate_id ORDER BY claimed_at) AS oldest_id
    FROM _outbox_job_slots WHERE queue = ?1),
full_keys AS MATERIALIZED (
    SELECT aggregate_type, aggregate_id, oldest_id, max(claimed_at) AS last_start FROM leases GROUP BY 1, 2 HAVING count(*) >= ?2)
SELECT 'limited', ?3 - max(last_start, first_parked.created_at) AS age, count(*) OVER (), oldest_id, first_parked.seq,
    k.aggregate_type, k.aggregate_id
FROM full_keys AS k CROSS JOIN outbox_tasks AS first_parked ON first_parked.seq = (
    SELECT seq FROM outbox_tasks AS t INDEXED BY outbox_followers
    WHERE t.queue = ?1 AND t.aggregate_type = k.aggregate_type AND t.aggregate_id = k.aggregate_id
      AND t.settled_at IS NULL AND t.available_at = 9223372036854775807
    ORDER BY t.seq LIMIT 1)
ORDER BY age DESC, first_parked.seq

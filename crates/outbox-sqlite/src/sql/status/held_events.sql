-- Returns the held rows among the first ?2 parked rows of queue ?1.
SELECT id, aggregate_type, aggregate_id, NOT EXISTS (
    SELECT 1 FROM outbox_queues
    WHERE queue = ?1 AND NOT ordered AND json_extract(job_policy, '$.max_in_flight_per_key') IS NULL) AS has_blocks
FROM (
    SELECT seq, id, aggregate_type, aggregate_id, status FROM outbox_tasks INDEXED BY outbox_followers
    WHERE queue = ?1 AND settled_at IS NULL AND available_at = 9223372036854775807 LIMIT ?2) AS parked
WHERE status = 'PENDING' AND NOT EXISTS (
    SELECT 1 FROM outbox_blocked_keys AS b
    WHERE b.queue = ?1 AND b.aggregate_type = parked.aggregate_type AND b.aggregate_id = parked.aggregate_id
      AND follow_from <= parked.seq)
ORDER BY seq

-- Returns the key of each running job of queue ?1. There is no counter that a crash could leave too high.
SELECT t.aggregate_type, t.aggregate_id
FROM outbox_claims AS c CROSS JOIN outbox_tasks AS t ON t.seq = c.seq_from
WHERE c.queue = ?1 AND c.job_id IS NOT NULL

-- Counts the queue's rows in flight. A scan has to read past them to find claimable rows.
SELECT coalesce(sum(task_count), 0) FROM outbox_claims WHERE queue = ?1 AND job_id IS NULL

-- Reads the claim ?1 of the job ?2. The job's columns are NULL if its row has been changed or deleted manually.
SELECT c.queue, t.event_type, coalesce(t.retry_count, 0), ?3 - c.claimed_at, t.max_retries, c.seq_from,
    t.seq IS NULL, c.keep, ?3 + c.lease_ms
FROM outbox_claims AS c
LEFT JOIN outbox_tasks AS t ON t.seq = c.seq_from AND t.claim_token = c.token AND t.status = 'PROCESSING'
WHERE c.token = ?1 AND c.job_id = ?2

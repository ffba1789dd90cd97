SELECT seq, queue, status, failed_at IS NOT NULL, receipt,
    coalesce(last_error IS NOT NULL AND available_at > ?2 AND available_at < 9223372036854775807, 0),
    EXISTS (SELECT 1 FROM outbox_claims WHERE token = claim_token AND job_id = id),
    available_at IS 9223372036854775807 AS is_parked
FROM outbox_tasks WHERE id = ?1

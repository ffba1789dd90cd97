-- Includes jobs with an expired lease, which a heartbeat can renew.
SELECT EXISTS (SELECT 1 FROM outbox_claims WHERE queue = ?1 AND job_id IS NOT NULL)

-- Returns up to ?3 job claims of queue ?1, or only that of job ?2. Expired claims come first, then the oldest.
-- ?4 is the current time.
SELECT job_id, relay, worker, max(?4 - claimed_at, 0), max(?4 - lease_until + lease_ms, 0), lease_until < ?4 AS is_expired
FROM outbox_claims
WHERE queue = ?1 AND job_id = coalesce(?2, job_id)
ORDER BY is_expired DESC, claimed_at LIMIT ?3

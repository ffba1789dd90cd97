-- Restarts the lease of claim ?1 at the current time ?2. Only a job's claim records the length of its lease.
UPDATE outbox_claims
SET lease_until = ?2 + coalesce(lease_ms, lease_until - claimed_at), claimed_at = min(claimed_at, ?2)
WHERE token = ?1

-- Lists the claims of queue ?1 whose leases end more than their length after the current time ?2.
SELECT token FROM outbox_claims WHERE queue = ?1 AND lease_until > ?2 + coalesce(lease_ms, lease_until - claimed_at)

UPDATE outbox_claims SET lease_until = ?2 WHERE token = ?1

INSERT INTO outbox_claims (token, queue, relay, claimed_at, lease_until, task_count, seq_from, seq_to)
SELECT ?2, queue, relay, claimed_at, lease_until, ?3, seq_from, seq_to FROM outbox_claims WHERE token = ?1

-- Tells whether a relay other than ?2 has claimed from queue ?1 after time ?3. ?4 is the current time.
SELECT 1 FROM outbox_claims WHERE queue = ?1 AND relay <> ?2 AND claimed_at > ?3 AND claimed_at <= ?4

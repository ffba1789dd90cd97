SELECT 1 FROM outbox_claims WHERE queue = ?1 AND key_type = ?2 AND key_id = ?3

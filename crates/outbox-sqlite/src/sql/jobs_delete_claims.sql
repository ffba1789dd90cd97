DELETE FROM outbox_claims WHERE token IN (SELECT value FROM json_each(?1))

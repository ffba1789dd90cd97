SELECT task_count FROM outbox_claims WHERE token = ?1

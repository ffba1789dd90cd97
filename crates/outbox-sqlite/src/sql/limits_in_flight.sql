SELECT coalesce(sum(task_count), 0) FROM outbox_claims WHERE queue = ?1

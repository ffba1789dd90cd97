UPDATE outbox_claims SET task_count = task_count - ?2 WHERE token = ?1

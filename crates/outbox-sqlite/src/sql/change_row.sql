SELECT seq, queue, status, failed_at IS NOT NULL, receipt,
    coalesce(last_error IS NOT NULL AND available_at > ?2 AND available_at < 9223372036854775807, 0)
FROM outbox_tasks WHERE id = ?1

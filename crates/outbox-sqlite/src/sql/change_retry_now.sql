UPDATE outbox_tasks SET available_at = ?2, updated_at = ?2 WHERE seq = ?1

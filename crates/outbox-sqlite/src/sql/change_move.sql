UPDATE outbox_tasks SET queue = ?3, updated_at = ?2 WHERE seq = ?1

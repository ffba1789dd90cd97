UPDATE outbox_tasks SET failed_at = ?2, settled_at = ?2, updated_at = ?2, receipt = NULL WHERE seq = ?1

UPDATE outbox_tasks SET claim_token = ?3, available_at = ?4, last_error = coalesce(last_error, ?5)
WHERE seq = ?1 AND claim_token = ?2

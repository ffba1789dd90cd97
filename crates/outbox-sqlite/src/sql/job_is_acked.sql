SELECT 1 FROM outbox_tasks WHERE id = ?2 AND claim_token = -?1 AND status = 'PUBLISHED'

SELECT seq
FROM outbox_tasks INDEXED BY outbox_due
WHERE queue = ?1 AND settled_at IS NULL AND available_at < 9223372036854775807 AND available_at BETWEEN ?2 AND ?3
  AND claim_token = ?4
LIMIT ?5

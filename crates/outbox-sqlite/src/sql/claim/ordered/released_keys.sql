-- Lists the keys whose blocking event is resolved, oldest entry first. Skips a key if its parked rows come
-- after the queue's first ?3 ready rows. Such parked rows cannot be claimed yet, and reading them would use
-- up the row limit that other keys need. Also skips keys with a running job.
SELECT aggregate_type, aggregate_id, follow_from
FROM outbox_blocked_keys AS b INDEXED BY outbox_released
WHERE queue = ?1 AND released = 1 AND follow_from <= coalesce((
    SELECT seq FROM outbox_tasks INDEXED BY outbox_ready
    WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NULL AND status IN ('PENDING', 'PROCESSING')
    ORDER BY seq LIMIT 1 OFFSET ?3 - 1), 9223372036854775807)
  AND NOT EXISTS (SELECT 1 FROM outbox_claims WHERE queue = ?1 AND key_type = b.aggregate_type AND key_id = b.aggregate_id)
ORDER BY since
LIMIT ?2

-- Sets a claimed row back to PENDING. A ready or parked row keeps its place in the queue. A due row gets the
-- current time (?3) as its available_at.
UPDATE outbox_tasks
SET status = 'PENDING', claim_token = NULL, updated_at = ?3, lost_count = min(lost_count + ?4, 2147483647),
    available_at = CASE WHEN available_at < 9223372036854775807 THEN ?3 ELSE available_at END
WHERE seq = ?1 AND claim_token = ?2

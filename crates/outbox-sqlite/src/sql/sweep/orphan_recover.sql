-- Requeues an orphan. A parked one becomes due if no block covers it, because no claim would find it. A new
-- block would also release the key's held rows.
UPDATE outbox_tasks
SET status = 'PENDING', claim_token = NULL, updated_at = ?3,
    available_at = CASE WHEN available_at IS NULL OR available_at = 9223372036854775807 AND EXISTS (
            SELECT 1 FROM outbox_blocked_keys AS b
            WHERE b.queue = outbox_tasks.queue AND b.aggregate_type = outbox_tasks.aggregate_type
              AND b.aggregate_id = outbox_tasks.aggregate_id AND follow_from <= ?1)
        THEN available_at ELSE ?3 END
WHERE seq = ?1 AND settled_at IS NULL AND status = 'PROCESSING' AND claim_token IS ?2 AND updated_at <= ?4
  AND NOT EXISTS (SELECT 1 FROM outbox_claims WHERE token = outbox_tasks.claim_token)

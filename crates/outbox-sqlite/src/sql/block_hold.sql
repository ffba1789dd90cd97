-- Blocks the key of row ?1. The exception is a key that was unblocked at an earlier seq. Such a key stays
-- unblocked, because its waiting rows before row ?1 must be delivered first. A later claim then blocks the
-- key on reaching row ?1.
INSERT INTO outbox_blocked_keys AS b (queue, aggregate_type, aggregate_id, hold_after, follow_from, reason)
SELECT queue, aggregate_type, aggregate_id, seq, seq, ?2 FROM outbox_tasks WHERE seq = ?1 AND claim_token = ?3
ON CONFLICT (queue, aggregate_type, aggregate_id) DO UPDATE SET
    hold_after = min(b.hold_after, excluded.hold_after),
    released = b.released AND b.hold_after < excluded.hold_after,
    follow_from = min(b.follow_from, excluded.follow_from),
    reason = excluded.reason

-- Blocks the key of row ?1. The exception is a key that was unblocked at an earlier seq. Such a key stays
-- unblocked, because its waiting rows before row ?1 must be delivered first. A later claim then blocks the
-- key on reaching row ?1.
-- A new block starts at the time when its row began to wait. The caller is about to overwrite available_at, and
-- the age of the oldest event must not restart at a failed attempt.
INSERT INTO outbox_blocked_keys AS b (queue, aggregate_type, aggregate_id, hold_after, follow_from, reason, since)
SELECT queue, aggregate_type, aggregate_id, seq, seq, ?2,
    min(coalesce(available_at, created_at), CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER))
FROM outbox_tasks WHERE seq = ?1 AND claim_token = ?3
  -- The queue may have stopped being ordered since the claim. Turning ordering on again blocks the keys of retried rows.
  AND (SELECT ordered FROM outbox_queues AS q WHERE q.queue = outbox_tasks.queue) IS NOT 0
ON CONFLICT (queue, aggregate_type, aggregate_id) DO UPDATE SET
    hold_after = min(b.hold_after, excluded.hold_after),
    released = b.released AND b.hold_after < excluded.hold_after,
    follow_from = min(b.follow_from, excluded.follow_from),
    reason = excluded.reason

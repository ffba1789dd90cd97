-- Gives the key of the parked row ?1 a released block if it has none, because claims find parked rows only
-- through blocks. The block starts at the first seq, so that it also covers an earlier retry or dead letter.
INSERT INTO outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, released, follow_from, since)
SELECT queue, aggregate_type, aggregate_id, 0, 1, 1, created_at FROM outbox_tasks
WHERE seq = ?1 AND status = 'PENDING' AND settled_at IS NULL AND available_at = 9223372036854775807
ON CONFLICT (queue, aggregate_type, aggregate_id) DO NOTHING

-- Gives the key of row ?1 a released block, so that the key's rows can be parked from that row on. The block is
-- dated from the row, because the oldest-event age is measured from that date.
INSERT INTO outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, released, follow_from, since)
SELECT queue, aggregate_type, aggregate_id, seq - 1, 1, seq, created_at FROM outbox_tasks WHERE seq = ?1

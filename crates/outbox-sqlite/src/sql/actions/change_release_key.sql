-- In an ordered queue, gives the key of the held row ?1 a released block, through which claims find its parked
-- rows. The block starts at the first seq, so that it also covers an earlier retry or dead letter.
INSERT INTO outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, released, follow_from, since)
SELECT queue, aggregate_type, aggregate_id, 0, 1, 1, ?2 FROM outbox_tasks AS t
WHERE seq = ?1 AND NOT EXISTS (SELECT 1 FROM outbox_queues AS q WHERE q.queue = t.queue AND NOT ordered)
ON CONFLICT (queue, aggregate_type, aggregate_id) DO NOTHING

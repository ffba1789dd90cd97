-- In an ordered queue, rebuilds the block of the held row ?1, so that claims find its key's parked rows. The
-- block starts at the first seq, so that it also covers an earlier retry or dead letter.
INSERT INTO _outbox_changed_keys
SELECT queue, aggregate_type, aggregate_id, 1 FROM outbox_tasks AS t
WHERE seq = ?1 AND NOT EXISTS (
    SELECT 1 FROM outbox_blocked_keys AS b
    WHERE b.queue = t.queue AND b.aggregate_type = t.aggregate_type AND b.aggregate_id = t.aggregate_id AND follow_from <= t.seq)

INSERT INTO outbox_queues (queue, ordered, unblock_after_rowid, block_after_due_at, block_after_seq) VALUES (?1, ?2, ?3, ?4, ?5)
ON CONFLICT (queue) DO UPDATE SET ordered = ?2, unblock_after_rowid = ?3, block_after_due_at = ?4, block_after_seq = ?5

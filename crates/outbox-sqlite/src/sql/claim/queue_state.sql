-- A cancel or a move can hold the queue, which claims treat like a pause. ?2 is the current time.
SELECT paused OR coalesce(held_until > ?2, 0), limited, ordered, unblock_after_rowid, block_after_due_at, block_after_seq
FROM outbox_queues WHERE queue = ?1

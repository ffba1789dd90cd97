-- Deletes up to 2,000 of the queue's blocks, once it has no parked rows. SQLite would test a WHERE condition for every block.
DELETE FROM outbox_blocked_keys
WHERE rowid IN (
    SELECT rowid FROM outbox_blocked_keys WHERE queue = ?1
    LIMIT iif(EXISTS (
        SELECT 1
        FROM outbox_tasks INDEXED BY outbox_followers
        WHERE queue = ?1 AND settled_at IS NULL AND available_at = 9223372036854775807), 0, 2000))

-- Returns whether queue ?1 is paused, or has ?2 due rows that no claim has taken. ?3 is the current time.
SELECT EXISTS (SELECT 1 FROM outbox_queues WHERE queue = ?1 AND (paused OR held_until > ?3)) OR ?2 <= (
    SELECT count(*) FROM (
        SELECT 1 FROM outbox_tasks INDEXED BY outbox_due
        WHERE queue = ?1 AND settled_at IS NULL AND available_at <= ?3 AND available_at < 9223372036854775807 AND status = 'PENDING'
        LIMIT ?2))

-- Makes the held row ?1 due at ?2, unless claims find it through a block of its key.
UPDATE outbox_tasks AS t SET updated_at = ?2, available_at = CASE WHEN EXISTS (
        SELECT 1 FROM outbox_blocked_keys AS b
        WHERE b.queue = t.queue AND b.aggregate_type = t.aggregate_type AND b.aggregate_id = t.aggregate_id AND follow_from <= t.seq)
    THEN available_at ELSE ?2 END
WHERE seq = ?1

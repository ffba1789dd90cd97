-- Adds the missing outbox_blocked_keys entries for the retried rows in the JSON array ?1. An entry is missing if the row was retried
-- while the queue was unordered, and in data that 0.1.0 has stored.
INSERT INTO _outbox_changed_keys
SELECT queue, aggregate_type, aggregate_id, min(seq)
FROM json_each(?1) CROSS JOIN outbox_tasks AS t ON seq = value
WHERE NOT EXISTS (
    SELECT 1 FROM outbox_blocked_keys AS b
    WHERE b.queue = t.queue AND b.aggregate_type = t.aggregate_type AND b.aggregate_id = t.aggregate_id AND follow_from <= t.seq)
GROUP BY aggregate_type, aggregate_id
ORDER BY 4

-- Adds the missing outbox_blocked_keys entries for retried rows. An entry is missing if the row was retried
-- while the queue was unordered, or if an older relay version requeued the row.
INSERT INTO _outbox_changed_keys
SELECT queue, aggregate_type, aggregate_id, min(seq)
FROM outbox_tasks AS t INDEXED BY outbox_due
WHERE queue = ?1 AND settled_at IS NULL AND available_at < 9223372036854775807 AND last_error IS NOT NULL
  AND NOT EXISTS (
      SELECT 1 FROM outbox_blocked_keys AS b
      WHERE b.queue = ?1 AND b.aggregate_type = t.aggregate_type AND b.aggregate_id = t.aggregate_id AND follow_from <= t.seq)
GROUP BY aggregate_type, aggregate_id
ORDER BY 4

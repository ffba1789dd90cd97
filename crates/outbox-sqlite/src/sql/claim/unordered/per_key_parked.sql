-- Returns up to ?5 parked jobs of a key, from seq ?4 on, with their urgency and the size of their payloads.
SELECT seq, max(priority, 0), coalesce(octet_length(payload), 0)
FROM outbox_tasks INDEXED BY outbox_followers
WHERE queue = ?1 AND aggregate_type = ?2 AND aggregate_id = ?3 AND seq >= ?4
  AND settled_at IS NULL AND available_at = 9223372036854775807 AND status = 'PENDING'
ORDER BY seq
LIMIT ?5

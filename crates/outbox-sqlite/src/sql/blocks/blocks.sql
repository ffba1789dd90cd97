SELECT aggregate_type, aggregate_id, hold_after, released, follow_from
FROM outbox_blocked_keys
WHERE queue = ?1
LIMIT ?2

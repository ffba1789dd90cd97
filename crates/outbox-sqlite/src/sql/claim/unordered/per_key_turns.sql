-- Lists the keys with parked jobs in the order of their turns.
SELECT aggregate_type, aggregate_id, follow_from, round_from, round_to
FROM outbox_blocked_keys INDEXED BY outbox_released
WHERE queue = ?1 AND released = 1
ORDER BY since, rowid

-- Starts the search for an unblocked key's parked rows at row ?4. Claims visit keys in the order of `since`, so dating the key
-- from that row keeps keys whose backlog never ends from hiding the others.
UPDATE outbox_blocked_keys SET follow_from = ?4, since = max(since, (SELECT created_at FROM outbox_tasks WHERE seq = ?4))
WHERE queue = ?1 AND aggregate_type = ?2 AND aggregate_id = ?3

-- Returns the history of the endpoint ?2 in queue ?1, with up to ?3 dead letters counted.
SELECT (SELECT created_at FROM outbox_endpoints WHERE id = ?2), count(*) FROM (
    SELECT 1 FROM outbox_tasks INDEXED BY outbox_failed
    WHERE queue = ?1 AND aggregate_type = 'endpoint:' || ?2 AND failed_at IS NOT NULL LIMIT ?3)

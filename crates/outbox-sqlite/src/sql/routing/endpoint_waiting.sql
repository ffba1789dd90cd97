-- Counts up to ?3 waiting deliveries of the endpoint ?2 in queue ?1. Rows that no claim has seen yet are not counted.
SELECT count(*) FROM (
    SELECT 1 FROM outbox_tasks INDEXED BY outbox_parked
    WHERE queue = ?1 AND aggregate_type = 'endpoint:' || ?2 AND settled_at IS NULL AND available_at IS NOT NULL AND status = 'PENDING'
    LIMIT ?3)

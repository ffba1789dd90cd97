-- Holds each queue of action ?1 until the last lease of the running actions that hold it.
INSERT INTO outbox_queues (queue, held_until)
SELECT q.value, (
    SELECT max(lease_until) FROM outbox_actions AS a, json_each(a.held_queues) AS held
    WHERE a.command IS NOT NULL AND a.state = 'running' AND held.value = q.value)
FROM outbox_actions, json_each(held_queues) AS q WHERE no = ?1
ON CONFLICT (queue) DO UPDATE SET held_until = excluded.held_until

-- Holds each queue of action ?1 until the last of its holds ends.
INSERT INTO outbox_queues (queue, held_until)
SELECT q.value, (SELECT max(held_until) FROM _outbox_holds WHERE queue = q.value)
FROM outbox_actions, json_each(held_queues) AS q WHERE no = ?1
ON CONFLICT (queue) DO UPDATE SET held_until = excluded.held_until

SELECT e.id, e.queue FROM outbox_action_events AS e LEFT JOIN outbox_tasks AS t ON t.id = e.id WHERE e.action = ?1 ORDER BY t.seq

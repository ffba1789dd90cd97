INSERT OR IGNORE INTO outbox_action_events (action, id, queue) SELECT ?1, id, queue FROM outbox_tasks WHERE seq = ?2

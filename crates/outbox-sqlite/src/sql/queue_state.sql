SELECT paused, ordered FROM outbox_queues WHERE queue = ?1

UPDATE outbox_queues SET limited = ?2 WHERE queue = ?1

SELECT (SELECT job_policy FROM outbox_queues WHERE queue = ?1)

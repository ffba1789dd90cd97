SELECT queue, job_policy FROM outbox_queues WHERE job_policy IS NOT NULL ORDER BY queue

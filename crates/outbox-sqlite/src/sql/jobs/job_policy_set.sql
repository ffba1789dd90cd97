INSERT INTO outbox_queues (queue, job_policy) VALUES (?1, ?2) ON CONFLICT (queue) DO UPDATE SET job_policy = ?2

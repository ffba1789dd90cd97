SELECT seq, inserted_us, id, NULL AS idempotency_key, queue FROM outbox_tasks WHERE held = 1 AND seq > :after ORDER BY seq LIMIT :limit

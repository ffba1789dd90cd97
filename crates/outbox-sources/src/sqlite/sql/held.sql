SELECT seq, inserted_us FROM outbox_tasks WHERE held = 1 AND seq > :after ORDER BY seq LIMIT :limit

INSERT INTO outbox_queues (queue, ordered) VALUES (?1, ?2) ON CONFLICT (queue) DO UPDATE SET ordered = excluded.ordered

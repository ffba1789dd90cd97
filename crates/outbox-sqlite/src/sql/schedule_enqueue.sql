INSERT INTO outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, payload, headers)
VALUES (?1, ?2, 'outbox-schedule', ?3, ?4, ?5, ?6) ON CONFLICT (id) DO NOTHING

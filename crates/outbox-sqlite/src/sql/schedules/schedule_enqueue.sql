INSERT INTO outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, payload, headers, max_retries)
VALUES (?1, ?2, 'outbox-schedule', ?3, ?4, ?5, ?6, ?7) ON CONFLICT (id) DO NOTHING

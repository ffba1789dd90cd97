-- Inserts events from a source in the given order, except those whose id exists.
INSERT INTO outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, payload, content_type, headers, destination,
    max_retries, priority, created_at, available_at)
VALUES {rows}
ON CONFLICT (id) DO NOTHING

-- Inserts an event from a source, unless its id exists. ?12 is the time of its insertion there, ?13 the time until it is due or
-- NULL, and ?14 the current time.
INSERT INTO outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, payload, content_type, headers, destination,
    max_retries, priority, created_at, available_at)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, min(?12, ?14), ?14 + ?13)
ON CONFLICT (id) DO NOTHING

-- A copy of a copy keeps the headers that name the first event.
INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, event_type, content_type, destination, max_retries, priority,
    payload, created_at, headers)
SELECT queue, aggregate_type, aggregate_id, event_type, content_type, destination, max_retries, priority, payload, created_at,
    CASE WHEN json_valid(coalesce(headers, '{}'))
        THEN json_insert(coalesce(headers, '{}'), '$."x-outbox-original-id"', lower(id), '$."x-outbox-original-seq"', seq || '')
        ELSE headers END
FROM outbox_tasks WHERE seq = ?1

-- The first columns are those of event.sql.
SELECT id, aggregate_type, aggregate_id, event_type, payload, content_type, headers, destination, created_at,
       retry_count, max_retries, lost_count, seq
FROM outbox_tasks
WHERE id = ?1

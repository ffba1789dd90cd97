-- The casts keep the connection's character set from changing any text.
SELECT CAST(CONVERT(JSON_OBJECT(
        'id', id, 'idempotency_key', idempotency_key, 'queue', COALESCE(queue, 'default'),
        'aggregate_type', aggregate_type, 'aggregate_id', aggregate_id, 'event_type', event_type,
        -- outbox-schema writes this default for bytes, which a store leaves out.
        'content_type', NULLIF(content_type, 'application/octet-stream'),
        'destination', destination, 'max_retries', max_retries, 'priority', COALESCE(priority, 0),
        'headers', JSON_EXTRACT(headers, '$'),
        'delay_us', GREATEST(COALESCE(delay_seconds, 0), 0) * 1000000) USING utf8mb4) AS BINARY),
    payload
FROM outbox_tasks
ORDER BY seq

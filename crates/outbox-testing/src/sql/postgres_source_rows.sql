SELECT convert_to(json_build_object(
        'id', id, 'idempotency_key', idempotency_key, 'queue', coalesce(queue, 'default'),
        'aggregate_type', aggregate_type, 'aggregate_id', aggregate_id, 'event_type', event_type,
        'content_type', content_type, 'destination', destination, 'max_retries', max_retries, 'priority', coalesce(priority, 0),
        'headers', headers, 'json_text', payload::text,
        -- An insert reads the clock for available_at just before inserted_us, so round up to seconds. The upper limit makes 'infinity' a number.
        'delay_us', ceil(least(greatest(extract(epoch FROM available_at) - inserted_us / 1e6, 0), 1e11))::bigint * 1000000)::text, 'UTF8'),
    payload_bytes
FROM outbox_tasks
-- A commit gives events a new seq, but not the jobs without a key.
ORDER BY inserted_us, seq

SELECT json_build_object(
        'id', id, 'queue', queue, 'aggregate_type', aggregate_type, 'aggregate_id', aggregate_id, 'event_type', event_type,
        'content_type', content_type, 'destination', destination, 'max_retries', max_retries, 'priority', priority,
        'headers', headers, 'json_text', payload::text,
        'delay_us', greatest(extract(epoch FROM available_at - created_at) * 1000000, 0)::bigint)::text,
    payload_bytes
FROM outbox_tasks
ORDER BY seq

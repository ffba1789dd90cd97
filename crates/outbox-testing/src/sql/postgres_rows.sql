SELECT convert_to(json_build_object(
        'id', id, 'queue', queue, 'aggregate_type', aggregate_type, 'aggregate_id', aggregate_id, 'event_type', event_type,
        'content_type', content_type, 'destination', destination, 'max_retries', max_retries, 'priority', priority,
        'headers', headers, 'json_text', payload::text,
        -- The upper limit makes 'infinity' a number.
        'delay_us', (extract(epoch FROM least(greatest(available_at, created_at), '9999-01-01') - created_at) * 1000000)::bigint)::text, 'UTF8'),
    payload_bytes
FROM outbox_tasks
ORDER BY seq

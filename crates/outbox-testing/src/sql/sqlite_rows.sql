SELECT json_object(
        'id', id, 'queue', queue, 'aggregate_type', aggregate_type, 'aggregate_id', aggregate_id, 'event_type', event_type,
        'content_type', content_type, 'destination', destination, 'max_retries', max_retries, 'priority', priority,
        'headers', json(headers), 'json_text', iif(typeof(payload) = 'blob', NULL, CAST(payload AS TEXT)),
        -- The upper limit keeps the time of a parked row from overflowing.
        'delay_us', max(coalesce(min(available_at, 253370764800000) - {created_at}, 0) * 1000, 0)),
    iif(typeof(payload) = 'blob', payload, NULL)
FROM outbox_tasks
ORDER BY seq

-- Like sqlite_insert.sql, but returns the ids of the new rows.
INSERT INTO {table} (id, queue, aggregate_type, aggregate_id, event_type, payload, content_type, headers,
    destination, max_retries, priority, available_at)
{rows}
ON CONFLICT (id) DO NOTHING
RETURNING id

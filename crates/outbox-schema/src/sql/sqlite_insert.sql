-- The rows come from sqlite_row.sql, sqlite_text_row.sql or sqlite_batch.sql.
INSERT INTO {table} (id, queue, aggregate_type, aggregate_id, event_type, payload, content_type, headers,
    destination, max_retries, priority, available_at)
{rows}
ON CONFLICT (id) DO NOTHING

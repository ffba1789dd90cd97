-- Inserts a single event. Using postgres_insert.sql for this would take about 50% more database time.
INSERT INTO {table} (id, queue, aggregate_type, aggregate_id, event_type, payload, payload_bytes, content_type,
    headers, destination, max_retries, priority, available_at)
VALUES ($1, $2, $3, $4, $5, $6::text::json, $7, $8, $9::text::json, $10, $11, $12,
    clock_timestamp() + $13 * interval '1 microsecond')
ON CONFLICT DO NOTHING

-- Inserts a single event. Using postgres_insert.sql for this would take about 50% more database time.
-- The casts let a driver send every parameter except the last as text.
INSERT INTO {table} (id, queue, aggregate_type, aggregate_id, event_type, payload, content_type, headers,
    destination, max_retries, priority, available_at, payload_bytes)
VALUES ({id}, $2, $3, $4, $5, $6::text::json, $7, $8::text::json, $9, $10::text::int,
    $11::text::smallint, clock_timestamp() + $12::text::bigint * interval '1 microsecond', $13)
ON CONFLICT DO NOTHING

-- The rows follow. The id already covers an idempotency key, and the relay rejects a row that has both.
INSERT INTO {table} (id, queue, aggregate_type, aggregate_id, event_type, content_type, headers, destination,
    payload, max_retries, priority, delay_seconds)

-- Returns the first unmarked rows of all queues. It omits large bodies, so that the size of the result is bounded.
SELECT CAST(unixepoch('subsec') * 1000000 AS INTEGER) AS now_us,
    seq, inserted_us, id, NULL AS idempotency_key, 0 AS id_offset,
    queue, aggregate_type, aggregate_id, event_type, content_type, destination,
    NULL AS delay_seconds,
    -- SQLite's own functions return seconds. As milliseconds, their results up to the year 9999 would lie before 1979.
    iif(available_at BETWEEN 0 AND 253402300799, available_at * 1000, available_at) AS available_at, priority, max_retries,
    octet_length(headers) AS header_bytes, octet_length(payload) AS payload_bytes,
    iif(octet_length(headers) <= :max_bytes, headers, NULL) AS headers, iif(octet_length(payload) <= :max_bytes, payload, NULL) AS payload
FROM outbox_tasks WHERE held = 0 ORDER BY seq LIMIT :limit

-- Returns the first unmarked rows of all queues. It omits large bodies, so that the size of the result is bounded.
SELECT (SELECT token FROM outbox_reader WHERE one = 1) AS token,
    -- Version 1 lacks the column. The name then refers to that of the derived table.
    (SELECT (SELECT id_offset FROM outbox_reader WHERE one = 1) FROM (SELECT 0 AS id_offset) AS version_1) AS id_offset,
    (SELECT seq FROM outbox_tasks FORCE INDEX (outbox_order) WHERE held = 1 ORDER BY seq DESC LIMIT 1) AS held_seq,
    (SELECT inserted_us FROM outbox_tasks FORCE INDEX (outbox_order) WHERE held = 1 ORDER BY seq DESC LIMIT 1) AS held_inserted_us,
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) AS now_us,
    seq, inserted_us, id, idempotency_key, queue, aggregate_type, aggregate_id, event_type, content_type, destination,
    delay_seconds, NULL AS available_at, priority, max_retries, LENGTH(headers) AS header_bytes, LENGTH(payload) AS payload_bytes,
    IF(LENGTH(headers) <= {max_bytes}, headers, NULL) AS headers, IF(LENGTH(payload) <= {max_bytes}, payload, NULL) AS payload
FROM outbox_tasks FORCE INDEX (outbox_order) WHERE held = 0 ORDER BY seq LIMIT {limit}

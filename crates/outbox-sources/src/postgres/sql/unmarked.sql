-- Returns the first unmarked rows of all queues. It omits large bodies, so that the size of the result is bounded.
SELECT head.*, seq, inserted_us, id, priority, max_retries, NULL AS delay_seconds,
    -- A text that is cut here is still too long to be valid.
    idempotency_key::varchar(1025), queue::varchar(1025), aggregate_type::varchar(1025), aggregate_id::varchar(1025),
    event_type::varchar(1025), content_type::varchar(1025), destination::varchar(1025),
    CASE WHEN available_at IS NOT NULL THEN least(greatest(date_part('epoch', available_at) * 1000, 0), 9e18)::bigint END AS available_at,
    octet_length(headers) AS header_bytes, greatest(octet_length(payload), octet_length(payload_bytes)) AS payload_bytes,
    CASE WHEN octet_length(headers) <= {max_bytes}::int THEN headers END AS headers,
    CASE WHEN octet_length(payload) <= {max_bytes}::int THEN payload END AS payload,
    CASE WHEN octet_length(payload_bytes) <= {max_bytes}::int THEN encode(payload_bytes, 'hex') END AS hex_payload
FROM (
    SELECT head.*, reader.*, (date_part('epoch', now()) * 1000000)::bigint AS now_us,
        -- Logical replication leaves the sequence behind. Older rows above its value then come first.
        coalesce((SELECT seq FROM (
                SELECT seq, inserted_us FROM {schema}.outbox_tasks
                WHERE NOT held AND seq > (SELECT pg_sequence_last_value({sequence}::text::regclass)) ORDER BY seq LIMIT 1) AS above
            WHERE inserted_us < (SELECT inserted_us FROM {schema}.outbox_tasks WHERE NOT held AND seq = first_unmarked LIMIT 1)),
            first_unmarked) AS first_seq
    -- The lock writes WAL, so the commit flushes every commit that this read has seen. It blocks no lease, and leaves no row version.
    FROM ({head}) AS head LEFT JOIN LATERAL (
        SELECT ctid AS location, token, id_offset FROM {schema}.outbox_reader WHERE {reader_row} AND first_unmarked IS NOT NULL
        FOR KEY SHARE) AS reader ON true
    OFFSET 0) AS head
LEFT JOIN LATERAL (
    SELECT seq, inserted_us, id, idempotency_key, queue, aggregate_type, aggregate_id, event_type, content_type, destination, priority,
        max_retries, available_at, headers::text, payload::text, payload_bytes
    FROM {schema}.outbox_tasks WHERE NOT held AND seq >= first_seq ORDER BY seq, inserted_us LIMIT {limit}::bigint) AS page ON true

-- Among the first ?2 rows that are due at ?3, returns the delayed ones beyond the seq ?4, with the size of
-- their payloads. ?5 is true in a job queue, where jobs without a key and unique jobs have no order to keep.
SELECT seq, bytes FROM (
    SELECT seq, coalesce(octet_length(payload), 0) AS bytes, aggregate_type,
        status = 'PENDING' AND last_error IS NULL AS is_delayed
    FROM outbox_tasks INDEXED BY outbox_due
    WHERE queue = ?1 AND settled_at IS NULL AND available_at <= ?3 AND available_at < 9223372036854775807
    ORDER BY available_at, seq
    LIMIT ?2)
WHERE is_delayed AND seq > ?4 AND NOT (?5 AND aggregate_type IN ('outbox-job', 'outbox-unique'))

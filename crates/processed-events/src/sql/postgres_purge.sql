-- SKIP LOCKED lets concurrent purges share the work. Rows are deleted by primary key, because a ctid repeats across partitions.
-- $1 is the retention period in microseconds.
DELETE FROM {table} WHERE event_id = ANY (ARRAY(
    SELECT event_id FROM {table}
    WHERE processed_at < now() - $1::bigint * interval '1 microsecond'
    ORDER BY processed_at
    LIMIT $2::bigint
    FOR UPDATE SKIP LOCKED))

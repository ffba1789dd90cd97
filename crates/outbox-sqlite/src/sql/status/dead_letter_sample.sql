-- Counts the latest ?2 dead letters of queue ?1, and picks about ?3 of them at random. Only the picked rows are read from the table.
-- The columns are those of find_events.sql, except for the first.
WITH entries AS NOT MATERIALIZED (
    SELECT seq FROM outbox_tasks INDEXED BY outbox_failed_at WHERE queue = ?1 AND failed_at > -9223372036854775807
    ORDER BY failed_at DESC LIMIT ?2),
counted AS MATERIALIZED (SELECT count(*) AS total FROM entries),
picked AS MATERIALIZED (SELECT seq FROM entries WHERE abs(random() % (SELECT total FROM counted)) < ?3)
SELECT (SELECT total FROM counted) AS total, t.seq, id, queue, aggregate_type, aggregate_id, event_type, status, created_at,
    available_at, settled_at, failed_at, retry_count, max_retries, lost_count, last_error, receipt, 0 AS is_snoozed
FROM picked CROSS JOIN outbox_tasks AS t ON t.seq = picked.seq

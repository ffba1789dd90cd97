-- Returns the events of queue ?1 that wait for another attempt, grouped by the error's first line, destination and type.
-- Scans at most ?2 snoozed rows and ?2 failed rows. ?3 is the current time.
-- An event stays in its group during an attempt, but a running job does not.
SELECT * FROM (
    SELECT is_snoozed, CASE WHEN is_postponed THEN substr(last_error, 1, instr(last_error || char(10), char(10)) - 1) END AS error,
        CASE WHEN is_postponed THEN destination END,
        count(*), max(retry_count), ?3 - min(updated_at), coalesce(min(available_at), ?3) - ?3,
        sum(count(*)) OVER (PARTITION BY is_snoozed) >= ?2, event_type, min(id)
    FROM (
        SELECT * FROM (
            SELECT 1 AS is_snoozed, 1 AS is_postponed, id, last_error, destination, event_type, retry_count, updated_at, available_at
            FROM outbox_tasks INDEXED BY outbox_held
            WHERE queue = ?1 AND settled_at IS NULL AND held_since IS NOT NULL ORDER BY held_since LIMIT ?2)
        UNION ALL SELECT * FROM (
            SELECT 0, retry_count > 0 AND available_at < 9223372036854775807 AND held_since IS NULL
                    AND (status = 'PENDING' OR (SELECT count(job_policy) = 0 FROM outbox_queues WHERE queue = ?1)),
                id, last_error, destination, event_type, retry_count, updated_at, available_at
            FROM outbox_ages AS age CROSS JOIN outbox_tasks USING (seq)
            WHERE age.queue = ?1 AND kind = 'failed' AND is_current AND settled_at IS NULL ORDER BY first_at LIMIT ?2))
    GROUP BY 1, 2, 3, event_type)
WHERE error IS NOT NULL ORDER BY 1, 2, 3

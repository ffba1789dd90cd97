-- Returns the earliest postponed run of schedule ?1 in queue ?2, if it waits for a retry at the time ?3 and is not snoozed. A relay
-- tells an event's own failure from an outage by its retry_count, so only for a job can that count be lowered to 0.
SELECT id, retry_count, available_at, ordered IS NOT 0
FROM (
    SELECT id, status, retry_count, available_at, held_since, last_error FROM outbox_tasks INDEXED BY outbox_parked
    WHERE queue = ?2 AND aggregate_type = 'outbox-schedule' AND aggregate_id = ?1 AND settled_at IS NULL AND available_at IS NOT NULL
    ORDER BY seq LIMIT 1)
    LEFT JOIN outbox_queues ON queue = ?2
WHERE status = 'PENDING' AND held_since IS NULL AND last_error IS NOT NULL AND retry_count > (job_policy IS NULL)
    AND available_at > ?3 AND available_at < 9223372036854775807

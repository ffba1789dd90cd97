-- Schedules another attempt. ?6 is 1 for a retry, which counts toward max_retries, and 0 for a snooze.
UPDATE outbox_tasks
SET status = 'PENDING', claim_token = NULL, updated_at = ?3, available_at = ?4, last_error = ?5,
    retry_count = min(retry_count + ?6, 2147483647), held_since = CASE ?6 WHEN 0 THEN coalesce(held_since, ?3) END
WHERE seq = ?1 AND claim_token = ?2

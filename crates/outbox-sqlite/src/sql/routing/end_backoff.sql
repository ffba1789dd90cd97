-- Makes the row ?1 due at the time ?2, if it waits for a later attempt.
UPDATE outbox_tasks SET available_at = ?2
WHERE seq = ?1 AND status = 'PENDING' AND available_at > ?2 AND available_at < 9223372036854775807

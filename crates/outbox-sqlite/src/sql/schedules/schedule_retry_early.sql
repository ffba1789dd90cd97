-- Makes event ?1 due at ?4, if it still waits after ?2 failed attempts. Lowers its retry_count unless ?3 is true.
UPDATE outbox_tasks SET available_at = ?4, retry_count = retry_count - (NOT ?3), updated_at = ?4
WHERE id = ?1 AND status = 'PENDING' AND retry_count = ?2 AND available_at > ?4 AND available_at < 9223372036854775807

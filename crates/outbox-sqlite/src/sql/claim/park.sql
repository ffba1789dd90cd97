-- Parks row ?1 at time ?2. A row in flight keeps its updated_at, which is the start of its attempt.
UPDATE outbox_tasks SET available_at = 9223372036854775807, updated_at = iif(status = 'PROCESSING', updated_at, ?2) WHERE seq = ?1

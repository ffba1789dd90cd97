SELECT last_error FROM outbox_tasks WHERE id = ?1 AND held_since IS NOT NULL AND last_error IS NOT NULL

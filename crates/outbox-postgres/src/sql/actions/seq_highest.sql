select coalesce(max(seq), 0) from {schema}.outbox_tasks

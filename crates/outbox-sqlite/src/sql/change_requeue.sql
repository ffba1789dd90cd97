UPDATE outbox_tasks SET status = 'PENDING' WHERE seq = ?1

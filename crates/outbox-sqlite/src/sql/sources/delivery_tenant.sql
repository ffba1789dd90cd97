SELECT CASE WHEN json_valid(headers) THEN headers ->> '$."x-outbox-source"' END FROM outbox_tasks WHERE id = ?1

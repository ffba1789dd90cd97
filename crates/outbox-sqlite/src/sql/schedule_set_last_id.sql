UPDATE outbox_schedules SET last_id = ?2 WHERE name = ?1

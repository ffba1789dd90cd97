SELECT name, created_at, last_tick FROM outbox_schedules

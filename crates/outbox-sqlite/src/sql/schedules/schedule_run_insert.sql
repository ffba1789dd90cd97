INSERT INTO outbox_schedule_runs (name, scheduled_at, id, is_manual, enqueued_at) VALUES (?1, ?2, ?3, ?4, ?5)
ON CONFLICT DO NOTHING

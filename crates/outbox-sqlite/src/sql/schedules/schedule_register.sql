INSERT INTO outbox_schedules (name, created_at, last_tick) VALUES (?1, ?2, ?2) ON CONFLICT (name) DO NOTHING

-- If another open transaction has inserted the same id, this waits for it to finish.
INSERT INTO {table} (event_id, processed_at) VALUES ($1, now())
ON CONFLICT (event_id) DO NOTHING

-- If another open transaction has inserted the same id, this statement waits until that transaction ends.
INSERT INTO {table} (event_id, processed_at) VALUES ($1, now())
ON CONFLICT (event_id) DO NOTHING

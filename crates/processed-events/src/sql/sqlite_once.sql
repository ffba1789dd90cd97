-- The parameter is NAME/ID. A row with only the ID counts for every consumer.
INSERT INTO {table} (event_id, processed_at)
SELECT ?1, CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)
WHERE NOT EXISTS (SELECT 1 FROM {table} WHERE event_id = substr(?1, instr(?1, '/') + 1))
ON CONFLICT (event_id) DO NOTHING

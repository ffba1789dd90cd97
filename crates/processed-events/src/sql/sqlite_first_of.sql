-- Like sqlite_once.sql, with one row in VALUES per id.
INSERT INTO {table} (event_id, processed_at)
SELECT column1, CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)
FROM (VALUES {rows})
WHERE NOT EXISTS (SELECT 1 FROM {table} WHERE event_id = substr(column1, instr(column1, '/') + 1))
ON CONFLICT (event_id) DO NOTHING
RETURNING event_id

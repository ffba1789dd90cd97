-- The VALUES list contains one copy of sqlite_row.sql per id.
INSERT INTO {table} (event_id, processed_at)
VALUES {rows}
ON CONFLICT (event_id) DO NOTHING
RETURNING event_id

-- $1 is NAME/ID. A row with only the ID counts for every consumer.
-- If another open transaction has inserted the same id, this statement waits until that transaction ends.
-- The cast lets a column of another type cause the error that id_column.rs explains.
INSERT INTO {table} (event_id, processed_at)
SELECT $1::text, now()
WHERE NOT EXISTS (SELECT FROM {table} WHERE event_id::text = substr($1, strpos($1, '/') + 1))
ON CONFLICT (event_id) DO NOTHING

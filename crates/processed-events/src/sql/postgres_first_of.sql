-- Inserts in array order. The caller sorts the array, so two batches cannot deadlock.
INSERT INTO {table} (event_id, processed_at)
SELECT event_id, now()
FROM unnest($1::text[]) WITH ORDINALITY AS batch (event_id, position)
ORDER BY position
ON CONFLICT (event_id) DO NOTHING
RETURNING event_id

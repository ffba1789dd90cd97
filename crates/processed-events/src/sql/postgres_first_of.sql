-- Like postgres_once.sql, in array order. The caller sorts the array, so two batches cannot deadlock.
INSERT INTO {table} (event_id, processed_at)
SELECT batch.id, now()
FROM unnest($1::text[]) WITH ORDINALITY AS batch (id, position)
WHERE NOT EXISTS (SELECT FROM {table} AS kept WHERE kept.event_id::text = substr(batch.id, strpos(batch.id, '/') + 1))
ORDER BY position
ON CONFLICT (event_id) DO NOTHING
RETURNING event_id

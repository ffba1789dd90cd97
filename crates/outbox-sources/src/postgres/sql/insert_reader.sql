INSERT INTO {schema}.outbox_reader (one)
SELECT 1 FROM (SELECT held, inserted_us FROM {schema}.outbox_tasks ORDER BY seq LIMIT {limit}::int) AS oldest
WHERE NOT held AND inserted_us > date_part('epoch', now() - interval '1 minute') * 1000000
ON CONFLICT DO NOTHING

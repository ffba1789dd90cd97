-- Returns the positions of those ids in the JSON array ?1 whose events are waiting, in flight or dead letters.
SELECT wanted.key FROM json_each(?1) AS wanted CROSS JOIN outbox_tasks AS event ON event.id = wanted.value
WHERE event.settled_at IS NULL OR event.failed_at IS NOT NULL

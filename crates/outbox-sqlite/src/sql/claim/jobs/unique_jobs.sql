-- Returns the first unique job of each key and type among the rows in the JSON array ?1, leaving out jobs that have started before.
SELECT min(seq) AS seq, outbox_tasks.id, coalesce(octet_length(payload), 0) AS bytes, FALSE AS is_duplicate
FROM json_each(?1) AS selected CROSS JOIN outbox_tasks ON seq = selected.value
WHERE aggregate_type = 'outbox-unique' AND last_error IS NULL
GROUP BY aggregate_id, event_type
ORDER BY 1

-- Returns the size of all payloads of the rows in the JSON array ?1.
SELECT coalesce(sum(octet_length(payload)), 0) FROM json_each(?1) AS selected CROSS JOIN outbox_tasks ON seq = selected.value

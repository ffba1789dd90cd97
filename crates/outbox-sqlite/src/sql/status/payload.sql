-- Returns the size of the payload of event ?1, and the payload if it has at most ?2 bytes. octet_length does not read the value.
SELECT octet_length(payload), CASE WHEN octet_length(payload) <= ?2 THEN payload END
FROM outbox_tasks WHERE id = ?1 AND payload IS NOT NULL

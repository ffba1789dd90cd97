-- Returns the first row of the first line of queue ?1 whose time lies between ?2 and ?3. See claim/ordered/due.sql for the order of
-- the conditions.
SELECT available_at, destination, id, seq, created_at, updated_at FROM outbox_tasks INDEXED BY outbox_due
WHERE queue = ?1 AND settled_at IS NULL AND available_at >= ?2 AND available_at <= ?3 AND available_at < 9223372036854775807
    AND last_error IS NOT NULL
ORDER BY available_at, seq LIMIT 1

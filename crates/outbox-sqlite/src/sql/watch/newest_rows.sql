-- Lists up to ?3 ready rows and then up to ?3 rows that are due at ?2. Each list starts with the newest row,
-- which is the least likely to be in flight. See due.sql for the order of the conditions.
SELECT * FROM (
    SELECT seq, status FROM outbox_tasks INDEXED BY outbox_ready
    WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NULL
    ORDER BY seq DESC LIMIT ?3)
UNION ALL
SELECT * FROM (
    SELECT seq, status FROM outbox_tasks INDEXED BY outbox_due
    WHERE queue = ?1 AND settled_at IS NULL AND available_at <= ?2 AND available_at < 9223372036854775807
    ORDER BY available_at DESC, seq DESC LIMIT ?3)

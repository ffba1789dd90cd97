-- Lists up to ?4 delayed and retried rows after the position (?2, ?3), and marks the retried ones. With a row value or with `=`,
-- SQLite would read all earlier rows that have the same time.
SELECT available_at, seq, last_error IS NOT NULL FROM outbox_tasks INDEXED BY outbox_due
WHERE queue = ?1 AND settled_at IS NULL AND available_at IS ?2 AND seq > ?3 AND available_at < 9223372036854775807
UNION ALL
SELECT available_at, seq, last_error IS NOT NULL FROM outbox_tasks INDEXED BY outbox_due
WHERE queue = ?1 AND settled_at IS NULL AND available_at > ?2 AND available_at < 9223372036854775807
ORDER BY 1, 2
LIMIT ?4

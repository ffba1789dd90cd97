-- Returns the next ?3 delivered, discarded or cancelled rows that were settled before ?2, after the position (?4, ?5).
-- SQLite cannot seek to a row value that includes the rowid, so the rest of the time ?4 needs a search of its own.
SELECT seq, settled_at, '', ''
FROM outbox_tasks INDEXED BY outbox_settled
WHERE queue = ?1 AND settled_at IS NOT NULL AND failed_at IS NULL AND settled_at = ?4 AND seq > ?5
UNION ALL
SELECT seq, settled_at, '', ''
FROM outbox_tasks INDEXED BY outbox_settled
WHERE queue = ?1 AND settled_at IS NOT NULL AND failed_at IS NULL AND settled_at > ?4 AND settled_at < ?2
ORDER BY settled_at, seq
LIMIT ?3

-- Scans one page of delayed, retried and parked rows in key order, after position (?4, ?5, ?6). The third
-- column is true for orphans. An orphan is PROCESSING without a claim and unchanged since ?2,
-- PUBLISHED or FAILED without a settled_at, or parked without a block.
-- Keys are passed and returned in hex, because they may not be valid UTF-8. The unary plus removes the type
-- affinity of the cast. With that affinity, SQLite would search only the first column of the index.
SELECT seq, claim_token,
    status IN ('PUBLISHED', 'FAILED')
        OR status = 'PROCESSING' AND updated_at <= ?2 AND NOT EXISTS (SELECT 1 FROM outbox_claims WHERE token = claim_token)
        OR status = 'PENDING' AND available_at = 9223372036854775807 AND NOT EXISTS (
            SELECT 1 FROM outbox_blocked_keys AS b
            WHERE b.queue = ?1 AND b.aggregate_type = t.aggregate_type AND b.aggregate_id = t.aggregate_id),
    hex(aggregate_type), hex(aggregate_id)
FROM outbox_tasks AS t INDEXED BY outbox_parked
WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NOT NULL
  AND (aggregate_type, aggregate_id, seq) > (+CAST(unhex(?4) AS TEXT), +CAST(unhex(?5) AS TEXT), ?6)
ORDER BY aggregate_type, aggregate_id, seq
LIMIT ?3

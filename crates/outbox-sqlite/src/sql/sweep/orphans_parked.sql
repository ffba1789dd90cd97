-- Scans one page of delayed, retried and parked rows in key order, after position (?4, ?5, ?6). The third
-- column is true for orphans. An orphan is either PROCESSING without a claim and unchanged since ?2, or
-- PUBLISHED or FAILED without a settled_at.
-- Keys are passed and returned in hex, because they may not be valid UTF-8. The unary plus removes the type
-- affinity of the cast. With that affinity, SQLite would search only the first column of the index.
SELECT seq, claim_token,
    status IN ('PUBLISHED', 'FAILED')
        OR status = 'PROCESSING' AND updated_at <= ?2 AND NOT EXISTS (SELECT 1 FROM outbox_claims WHERE token = claim_token),
    hex(aggregate_type), hex(aggregate_id)
FROM outbox_tasks INDEXED BY outbox_parked
WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NOT NULL
  AND (aggregate_type, aggregate_id, seq) > (+CAST(unhex(?4) AS TEXT), +CAST(unhex(?5) AS TEXT), ?6)
ORDER BY aggregate_type, aggregate_id, seq
LIMIT ?3

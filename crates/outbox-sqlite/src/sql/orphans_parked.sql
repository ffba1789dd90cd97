-- A part of the delayed, retried and parked rows, those of a key together, after (?4, ?5, ?6): which of them are PROCESSING without
-- a claim, and have been left alone since ?2. Keys are read and given back as hexadecimal digits, for they may be no UTF-8. The
-- plus takes the affinity of the cast away, with which the index would be searched by the first column alone.
-- PUBLISHED and FAILED rows are reported too: they should have a settled_at.
SELECT seq, claim_token,
    status IN ('PUBLISHED', 'FAILED')
        OR status = 'PROCESSING' AND updated_at <= ?2 AND NOT EXISTS (SELECT 1 FROM outbox_claims WHERE token = claim_token),
    hex(aggregate_type), hex(aggregate_id)
FROM outbox_tasks INDEXED BY outbox_parked
WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NOT NULL
  AND (aggregate_type, aggregate_id, seq) > (+CAST(unhex(?4) AS TEXT), +CAST(unhex(?5) AS TEXT), ?6)
ORDER BY aggregate_type, aggregate_id, seq
LIMIT ?3

-- Like orphans_parked.sql, but scans the ready rows after seq ?4.
SELECT seq, claim_token,
    status IN ('PUBLISHED', 'FAILED')
        OR status = 'PROCESSING' AND updated_at <= ?2 AND NOT EXISTS (SELECT 1 FROM outbox_claims WHERE token = claim_token),
    '', ''
FROM outbox_tasks INDEXED BY outbox_ready
WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NULL AND seq > ?4
ORDER BY seq
LIMIT ?3

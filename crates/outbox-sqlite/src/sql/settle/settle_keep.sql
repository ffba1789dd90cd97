-- Marks rows as PUBLISHED. ?1 is a JSON object that maps each seq to its receipt. See claim_rows.sql for why
-- one statement updates all rows.
UPDATE outbox_tasks
SET status = 'PUBLISHED', settled_at = ?3, updated_at = ?3, receipt = acked.value, claim_token = NULL, available_at = NULL
FROM json_each(?1) AS acked
WHERE seq = CAST(acked.key AS INTEGER) AND +claim_token = ?2

-- ?1 is a JSON object of receipts by seq. One statement for all rows, as in claim_rows.sql.
UPDATE outbox_tasks
SET status = 'PUBLISHED', settled_at = ?3, updated_at = ?3, receipt = acked.value, claim_token = NULL, available_at = NULL
FROM json_each(?1) AS acked
WHERE seq = CAST(acked.key AS INTEGER) AND +claim_token = ?2

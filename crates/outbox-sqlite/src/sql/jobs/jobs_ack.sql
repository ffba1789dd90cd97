-- Marks jobs as PUBLISHED, as the trigger outbox_ack_insert does. ?1 is a JSON object that maps each seq to
-- its receipt. The negated token identifies a repeated ack.
UPDATE outbox_tasks
SET status = 'PUBLISHED', settled_at = ?2, updated_at = ?2, receipt = acked.value, claim_token = -claim_token,
    available_at = NULL, last_error = nullif(last_error, 'no answer yet')
FROM json_each(?1) AS acked
WHERE seq = CAST(acked.key AS INTEGER)

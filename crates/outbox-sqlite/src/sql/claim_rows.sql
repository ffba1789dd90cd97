-- ?1 is a JSON array of seqs. One statement for all rows, because a table with a trigger needs a journal for each statement.
UPDATE outbox_tasks SET status = 'PROCESSING', claim_token = ?2, updated_at = ?3
WHERE seq IN (SELECT value FROM json_each(?1)) AND status = 'PENDING'

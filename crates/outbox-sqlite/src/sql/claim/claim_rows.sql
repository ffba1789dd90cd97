-- Marks rows as claimed. ?1 is a JSON array of seqs. One statement updates all rows, because SQLite opens a
-- statement journal for each statement on a table with a trigger.
UPDATE outbox_tasks SET status = 'PROCESSING', claim_token = ?2, updated_at = ?3
WHERE seq IN (SELECT value FROM json_each(?1)) AND status = 'PENDING'

-- Completes the rows in the JSON array ?1 as duplicates of the job ?2. The trigger outbox_changed updates their other columns.
UPDATE outbox_tasks SET status = 'PUBLISHED', receipt = 'merged into ' || lower(?2) WHERE seq IN (SELECT value FROM json_each(?1))

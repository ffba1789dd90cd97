-- Makes parked rows ready again. In a queue that is now unordered, they no longer wait for earlier rows.
-- A unique job becomes due at ?3 instead, because unique_duplicates.sql cannot find ready rows.
UPDATE outbox_tasks SET available_at = CASE aggregate_type WHEN 'outbox-unique' THEN ?3 END
WHERE seq IN (
    SELECT seq
    FROM outbox_tasks INDEXED BY outbox_followers
    WHERE queue = ?1 AND settled_at IS NULL AND available_at = 9223372036854775807 AND status = 'PENDING'
    LIMIT ?2)

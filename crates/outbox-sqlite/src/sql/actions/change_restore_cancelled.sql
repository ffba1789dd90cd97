-- Restores a cancelled event. Clearing settled_at in the same update stops the trigger outbox_changed from
-- resetting the attempt counts.
UPDATE outbox_tasks SET status = 'PENDING', settled_at = NULL WHERE seq = ?1

-- Ends the actions that have not run for 7 days, or whose process died while it stored their selection. The trigger
-- outbox_keep_unfinished_move exempts a move that still holds its queues.
UPDATE outbox_actions SET command = NULL, runner = NULL
WHERE command IS NOT NULL AND lease_until < ?1 - CASE WHEN selected = total THEN 7 * 86400000 ELSE 600000 END
RETURNING no

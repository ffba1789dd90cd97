-- Ends the actions that have not run for 7 days, or whose process died while it stored their selection. A move that still holds its
-- queues stays until an operator ends it.
UPDATE outbox_actions AS a SET command = NULL, runner = NULL
WHERE command IS NOT NULL AND lease_until < ?1 - CASE WHEN selected = total THEN 7 * 86400000 ELSE 600000 END
  AND (held_queues IS NULL OR {hold_end} IS NOT 9223372036854775807)
RETURNING no

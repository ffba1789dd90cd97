-- Deletes the part of an action's selection that is processed, or all of it if the action cannot be resumed.
DELETE FROM outbox_action_selection
WHERE action = ?1 AND ordinal < (SELECT CASE WHEN command IS NULL THEN total ELSE processed END FROM outbox_actions WHERE no = ?1)

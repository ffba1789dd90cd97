-- Deletes up to ?2 rows from the selection of action ?1.
DELETE FROM outbox_action_selection
WHERE action = ?1 AND ordinal IN (SELECT ordinal FROM outbox_action_selection WHERE action = ?1 LIMIT ?2)

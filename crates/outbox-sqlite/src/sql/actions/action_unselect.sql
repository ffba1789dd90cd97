-- Deletes the part of an action's selection that is processed.
DELETE FROM outbox_action_selection WHERE action = ?1 AND ordinal < (SELECT processed FROM outbox_actions WHERE no = ?1)

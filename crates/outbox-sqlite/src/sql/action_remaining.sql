SELECT id, target FROM outbox_action_selection WHERE action = ?1 ORDER BY ordinal

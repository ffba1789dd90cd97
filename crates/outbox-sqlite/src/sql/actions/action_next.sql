-- The next ?3 events of action ?1, unless the runner ?2 has lost it.
SELECT id, change, target FROM outbox_action_selection
WHERE action = (SELECT no FROM outbox_actions WHERE no = ?1 AND runner = ?2 AND command IS NOT NULL AND selected = total)
ORDER BY ordinal LIMIT ?3 + 0

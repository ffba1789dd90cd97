-- The next ?3 events of action ?1, unless the runner ?2 has lost it, or a move's hold has expired before the time ?4.
SELECT id, change, target FROM outbox_action_selection
WHERE action = (SELECT no FROM outbox_actions WHERE no = ?1 AND runner = ?2 AND command IS NOT NULL AND selected = total
    AND (what <> 'move' OR held_queues IS NULL OR events > 0 OR lease_until > ?4))
ORDER BY ordinal LIMIT ?3

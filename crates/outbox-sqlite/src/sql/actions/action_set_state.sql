-- If ?2 is set, it must be the action's runner. A NULL ?3 ends the action permanently. ?7 is the current time.
-- A move cannot renew a hold that has expired, because relays may have claimed events meanwhile.
UPDATE outbox_actions SET runner = ?3, state = ?4, error = ?5, lease_until = ?6, command = CASE WHEN ?3 IS NOT NULL THEN command END
WHERE no = ?1 AND command IS NOT NULL AND (?2 IS NULL OR runner = ?2)
  AND (?2 IS NULL OR ?4 <> 'running' OR what <> 'move' OR held_queues IS NULL OR events > 0 OR lease_until > ?7)

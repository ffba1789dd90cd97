-- The entries with a number up to ?1. If ?2 is set, only those that this command can resume. ?4 is the current time.
SELECT no, at, who, what, filter, events, undone_at,
    CASE WHEN state = 'running' AND lease_until < ?4 THEN 'interrupted' ELSE state END,
    error, total, coalesce(processed - events, 0), command IS NOT NULL AND selected = total, interval_us
FROM outbox_actions
WHERE no <= ?1 AND (?2 IS NULL OR command = ?2 AND selected = total)
ORDER BY no DESC LIMIT ?3

-- Completes the settling of the job ?1. ?2 is the first line of its error if that has several, because only the attempt history
-- keeps the other lines. ?3 is 1 for a snooze, and ?4 is 1 to reset lost_count.
UPDATE outbox_tasks
SET last_error = coalesce(?2, last_error), snooze_count = min(snooze_count + ?3, 2147483647),
    lost_count = CASE WHEN ?4 THEN 0 ELSE lost_count END
WHERE seq = ?1 AND (?2 IS NOT NULL OR ?3 OR ?4 AND lost_count > 0)

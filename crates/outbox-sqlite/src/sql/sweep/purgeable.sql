-- Returns the seqs from the JSON array ?1 whose rows retention may delete: the dead letters that failed before ?3 if ?4 is true,
-- and otherwise the other rows that were settled before then. Leaves out the rows that an unfinished action has selected.
SELECT t.seq
FROM json_each(?1) AS wanted CROSS JOIN outbox_tasks AS t NOT INDEXED ON t.seq = wanted.value
WHERE t.queue = ?2 AND t.status IN ('PUBLISHED', 'FAILED')
  AND CASE WHEN ?4 THEN t.failed_at WHEN t.failed_at IS NULL THEN t.settled_at END < ?3
  AND NOT EXISTS (
      SELECT 1 FROM outbox_action_selection AS s CROSS JOIN outbox_actions AS a ON a.no = s.action
      WHERE s.id = t.id AND a.command IS NOT NULL)

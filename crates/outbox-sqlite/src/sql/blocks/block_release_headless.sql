-- Unblocks keys that would otherwise stay blocked forever. This applies if a key's blocking event was
-- deleted. It also applies if the blocking event is a dead letter that the queue now skips (?2), or whose type never blocks.
-- It checks only the blocks whose rowids are in the JSON array ?3.
UPDATE outbox_blocked_keys AS b NOT INDEXED SET released = 1
WHERE rowid IN (SELECT value FROM json_each(?3)) AND queue = ?1 AND released = 0
  AND NOT EXISTS (
      SELECT 1 FROM outbox_tasks AS t
      WHERE seq = hold_after AND t.queue = b.queue AND t.aggregate_type = b.aggregate_type AND t.aggregate_id = b.aggregate_id
        AND (settled_at IS NULL OR failed_at IS NOT NULL AND NOT ?2 AND t.aggregate_type NOT IN ('outbox-schedule', 'outbox-job')))

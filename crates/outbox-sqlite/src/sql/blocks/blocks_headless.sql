-- Returns the rowids of the blocks that block_release_headless.sql would release.
SELECT rowid FROM outbox_blocked_keys AS b
WHERE queue = ?1 AND released = 0
  AND NOT EXISTS (
      SELECT 1 FROM outbox_tasks AS t
      WHERE seq = hold_after AND t.queue = b.queue AND t.aggregate_type = b.aggregate_type AND t.aggregate_id = b.aggregate_id
        AND (settled_at IS NULL OR failed_at IS NOT NULL AND NOT ?2 AND t.aggregate_type NOT IN ('outbox-schedule', 'outbox-job')))

-- The one way for an existing row to enter or leave a queue. Operator commands and plain SQL both update status or queue, and
-- the trigger outbox_changed does the rest. See "Manual changes" in docs/state-machine.md.

-- Whether the queue was last claimed with ordering = "key". NULL: not claimed yet, which is treated as ordered.
ALTER TABLE outbox_queues ADD COLUMN ordered INTEGER;

-- SQLite has no stored procedures. The two views below are internal and always empty: inserting into one runs its trigger.

-- Rebuilds the block of a key after the row `seq` entered or left it. The new block is released, so the next claim walks the
-- key from its first parked, retried or FAILED row and applies the queue's on_failed setting.
CREATE VIEW _outbox_changed_keys (queue, aggregate_type, aggregate_id, seq) AS SELECT '', '', '', 0 WHERE 0;
CREATE TRIGGER outbox_rebuild_block INSTEAD OF INSERT ON _outbox_changed_keys
    WHEN (SELECT ordered FROM outbox_queues WHERE queue = NEW.queue) IS NOT 0
        -- A change behind the blocking event leaves the key blocked.
        AND NOT EXISTS (
            SELECT 1 FROM outbox_blocked_keys
            WHERE queue = NEW.queue AND aggregate_type = NEW.aggregate_type AND aggregate_id = NEW.aggregate_id
              AND released = 0 AND hold_after < NEW.seq)
BEGIN
    INSERT INTO outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, released, follow_from)
    VALUES (NEW.queue, NEW.aggregate_type, NEW.aggregate_id, NEW.seq - 1, 1, NEW.seq)
    ON CONFLICT (queue, aggregate_type, aggregate_id) DO UPDATE SET
        hold_after = min(follow_from, NEW.seq) - 1, released = 1, follow_from = min(follow_from, NEW.seq);

    DELETE FROM outbox_blocked_keys
    WHERE queue = NEW.queue AND aggregate_type = NEW.aggregate_type AND aggregate_id = NEW.aggregate_id
      AND NOT EXISTS (
          SELECT 1 FROM outbox_tasks AS t INDEXED BY outbox_failed
          WHERE t.queue = NEW.queue AND t.aggregate_type = NEW.aggregate_type AND t.aggregate_id = NEW.aggregate_id
            AND t.seq >= follow_from AND failed_at IS NOT NULL)
      -- Delayed rows count here although they need no block: skipping them for each changed row would take quadratic time. The
      -- next claim removes such a block.
      AND NOT EXISTS (
          SELECT 1 FROM outbox_tasks AS t INDEXED BY outbox_parked
          WHERE t.queue = NEW.queue AND t.aggregate_type = NEW.aggregate_type AND t.aggregate_id = NEW.aggregate_id
            AND t.seq >= follow_from AND settled_at IS NULL AND available_at IS NOT NULL);
END;

-- Makes the other columns of the row `seq` agree with its status, then rebuilds the blocks of the keys it left and entered.
CREATE VIEW _outbox_changed_rows (seq, old_status, old_queue, old_type, old_id, old_available_at, now)
    AS SELECT 0, '', '', '', '', 0, 0 WHERE 0;
CREATE TRIGGER outbox_complete_change INSTEAD OF INSERT ON _outbox_changed_rows
BEGIN
    -- The row enters its queue. A row in flight is taken out of its claim.
    UPDATE outbox_tasks SET
        status = 'PENDING',
        available_at = CASE
            -- A delay stays, and so does a time that this update has set.
            WHEN (last_error IS NULL OR available_at IS NOT NEW.old_available_at)
                AND available_at > NEW.now AND available_at < 9223372036854775807 THEN available_at
            WHEN (SELECT ordered FROM outbox_queues AS q WHERE q.queue = outbox_tasks.queue) = 0 THEN NEW.now
            -- A dead letter that blocks its key is retried alone, like any other blocking event.
            WHEN last_error IS NOT NULL AND EXISTS (
                SELECT 1 FROM outbox_blocked_keys AS b
                WHERE b.queue = outbox_tasks.queue AND b.aggregate_type = outbox_tasks.aggregate_type
                  AND b.aggregate_id = outbox_tasks.aggregate_id AND hold_after = NEW.seq AND released = 0) THEN NEW.now
            ELSE 9223372036854775807 END,
        retry_count = CASE WHEN settled_at IS NULL THEN retry_count ELSE 0 END,
        lost_count = CASE WHEN settled_at IS NULL THEN lost_count ELSE 0 END,
        settled_at = NULL, failed_at = NULL, receipt = NULL, claim_token = NULL, held_since = NULL, updated_at = NEW.now
    WHERE seq = NEW.seq AND status IN ('PENDING', 'PROCESSING');

    -- The row is settled. A delayed row keeps its time, because it may be restored.
    UPDATE outbox_tasks SET
        available_at = CASE
            WHEN last_error IS NULL AND available_at > NEW.now AND available_at < 9223372036854775807 THEN available_at END,
        settled_at = CASE WHEN NEW.old_status IN ('PENDING', 'PROCESSING') THEN coalesce(settled_at, NEW.now) ELSE NEW.now END,
        failed_at = CASE WHEN status = 'FAILED' AND coalesce(receipt, '') NOT IN ('cancelled', 'discarded')
            THEN coalesce(failed_at, NEW.now) END,
        receipt = CASE WHEN status = 'FAILED' OR receipt NOT IN ('cancelled', 'discarded') THEN receipt END,
        claim_token = NULL, held_since = NULL, updated_at = NEW.now
    WHERE seq = NEW.seq AND status IN ('PUBLISHED', 'FAILED') AND (status <> NEW.old_status OR settled_at IS NULL);

    INSERT INTO _outbox_changed_keys
    SELECT queue, aggregate_type, aggregate_id, NEW.seq FROM outbox_blocked_keys
    WHERE queue = NEW.old_queue AND aggregate_type = NEW.old_type AND aggregate_id = NEW.old_id
      AND NOT EXISTS ( -- a retried blocking event keeps its block
          SELECT 1 FROM outbox_tasks
          WHERE seq = NEW.seq AND queue = NEW.old_queue AND available_at = NEW.now AND settled_at IS NULL);

    INSERT INTO _outbox_changed_keys
    SELECT queue, aggregate_type, aggregate_id, seq FROM outbox_tasks
    WHERE seq = NEW.seq AND (available_at = 9223372036854775807 OR failed_at IS NOT NULL
        OR available_at > NEW.now AND last_error IS NOT NULL);
END;

-- The condition is false for every update by a claim, settle or sweep. The body is one short statement, because SQLite sets up
-- all of a trigger's registers before it checks the condition.
DROP TRIGGER IF EXISTS outbox_moved;
CREATE TRIGGER outbox_changed AFTER UPDATE OF status, queue, aggregate_type, aggregate_id, failed_at ON outbox_tasks
    WHEN NEW.queue <> OLD.queue OR NEW.aggregate_type <> OLD.aggregate_type OR NEW.aggregate_id <> OLD.aggregate_id
        OR (NEW.status IN ('PENDING', 'PROCESSING')) <> (NEW.settled_at IS NULL)
        OR CASE OLD.status
            WHEN 'PENDING' THEN NEW.settled_at IS NOT NULL
            WHEN 'PROCESSING' THEN NEW.status <> 'PROCESSING' AND NEW.claim_token IS NOT NULL
                OR NEW.status = 'FAILED' AND NEW.failed_at IS NULL
            ELSE NEW.status <> OLD.status OR (NEW.failed_at IS NULL) <> (OLD.failed_at IS NULL) END
BEGIN
    INSERT INTO _outbox_changed_rows VALUES (NEW.seq, OLD.status, OLD.queue, OLD.aggregate_type, OLD.aggregate_id, OLD.available_at,
        CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER));
END;

-- Completes earlier plain SQL updates that no relay has seen yet.
UPDATE outbox_tasks SET status = status WHERE status = 'PENDING' AND settled_at IS NOT NULL;

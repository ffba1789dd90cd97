-- Lets an application cancel or reschedule a waiting job in its own transaction.

-- An urgent job without a key now becomes due instead of parked.
DROP TRIGGER IF EXISTS outbox_complete_change;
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
            -- An urgent job without a key has no order to keep, and a parked row has no priority.
            WHEN aggregate_type = 'outbox-job' AND priority > 0 THEN NEW.now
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
          WHERE seq = NEW.seq AND queue = NEW.old_queue AND aggregate_type = NEW.old_type AND aggregate_id = NEW.old_id
            AND available_at = NEW.now AND settled_at IS NULL AND last_error IS NOT NULL);

    INSERT INTO _outbox_changed_keys
    SELECT queue, aggregate_type, aggregate_id, seq FROM outbox_tasks
    WHERE seq = NEW.seq AND (available_at = 9223372036854775807 OR failed_at IS NOT NULL
        OR available_at > NEW.now AND last_error IS NOT NULL);
END;

-- SQLite counts no changes for a view, so RETURNING tells whether the job was waiting:
--   DELETE FROM outbox_waiting_jobs WHERE id = ? RETURNING id
--   UPDATE outbox_waiting_jobs SET available_at = ? WHERE id = ? RETURNING id
CREATE VIEW outbox_waiting_jobs AS SELECT id, available_at FROM outbox_tasks WHERE status = 'PENDING';

CREATE TRIGGER outbox_cancel_job INSTEAD OF DELETE ON outbox_waiting_jobs
BEGIN
    UPDATE outbox_tasks SET status = 'FAILED', receipt = 'cancelled' WHERE id = OLD.id;
END;

CREATE TRIGGER outbox_reschedule_job INSTEAD OF UPDATE ON outbox_waiting_jobs
BEGIN
    SELECT RAISE(ABORT, 'outbox_waiting_jobs: id cannot be changed: set only available_at') WHERE NEW.id IS NOT OLD.id;
    -- A future time in seconds would otherwise run the job at once.
    SELECT RAISE(ABORT, 'outbox_waiting_jobs: available_at must be an integer of milliseconds since 1970 UTC, at most 3650 days from now')
    WHERE typeof(NEW.available_at) <> 'integer' OR NEW.available_at > (julianday('now', '+3651 days') - 2440587.5) * 86400000
        OR NEW.available_at BETWEEN CAST(strftime('%s', 'now') AS INTEGER) + 1 AND CAST(strftime('%s', 'now', '+3651 days') AS INTEGER);

    -- With an error, the row would hold its key.
    UPDATE outbox_tasks SET available_at = NEW.available_at, last_error = NULL WHERE id = OLD.id;
    DELETE FROM outbox_ages WHERE seq = (SELECT seq FROM outbox_tasks WHERE id = OLD.id);
    INSERT INTO _outbox_changed_rows
    SELECT seq, status, queue, aggregate_type, aggregate_id, OLD.available_at, CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)
    FROM outbox_tasks WHERE id = OLD.id;
END;

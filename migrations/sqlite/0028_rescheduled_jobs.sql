-- Prepares two triggers for jobs that an application reschedules.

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

-- A rescheduled job now loses its ages, even if it has only been snoozed.
DROP TRIGGER IF EXISTS outbox_store_age;
CREATE TRIGGER outbox_store_age AFTER UPDATE OF queue, settled_at, retry_count, lost_count ON outbox_tasks
    WHEN coalesce(NEW.last_error, OLD.last_error) <> 'no answer yet'
        OR max(OLD.retry_count, NEW.retry_count, OLD.lost_count, NEW.lost_count) > 0
BEGIN
    INSERT INTO outbox_ages (seq, kind, queue)
    SELECT NEW.seq, kind, NEW.queue FROM (SELECT CASE
        WHEN NEW.retry_count > OLD.retry_count OR NEW.lost_count > OLD.lost_count THEN 'failed'
        WHEN NEW.last_error = 'snoozed by the worker' AND OLD.held_since IS NULL AND NEW.held_since IS NOT NULL THEN 'snoozed'
        END AS kind)
    WHERE kind IS NOT NULL AND NEW.settled_at IS NULL
    ON CONFLICT (seq, kind) DO UPDATE SET last_at = excluded.last_at, span = excluded.last_at - first_at;

    DELETE FROM outbox_ages WHERE seq = NEW.seq AND (
        NEW.status IN ('PUBLISHED', 'FAILED') OR NEW.queue <> OLD.queue
        -- A PENDING row with a settled_at is being rescheduled.
        OR coalesce(OLD.settled_at, NEW.settled_at) IS NOT NULL
        -- A job that snoozes itself resets its lost leases, and plain SQL can reset everything.
        OR kind = 'failed' AND NEW.retry_count = 0 AND NEW.lost_count = 0 AND (OLD.lost_count > 0 OR NEW.last_error IS NULL));

    -- A job that has lost leases is failing even while it is snoozed, because claims snooze suspected poison jobs.
    UPDATE outbox_ages SET is_current = NOT is_current WHERE seq = NEW.seq AND is_current <> CASE
        WHEN NEW.last_error = 'snoozed by the worker' THEN kind = 'snoozed' OR NEW.lost_count > 0
        ELSE kind = 'failed' AND NEW.held_since IS NULL END;
END;

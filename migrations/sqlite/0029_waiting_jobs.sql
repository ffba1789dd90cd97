-- Lets an application cancel or reschedule a waiting job in its own transaction.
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

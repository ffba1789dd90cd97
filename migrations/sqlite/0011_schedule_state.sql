-- The definitions, state and recent runs of schedules. See docs/internals/schedules.md.

-- The number of changes. A process writes the row only if it still has the revision that the process has read.
ALTER TABLE outbox_schedules ADD COLUMN revision INTEGER NOT NULL DEFAULT 0;
-- No tick up to this time remains to be fired. If it is NULL, last_tick applies.
ALTER TABLE outbox_schedules ADD COLUMN checked_until INTEGER;
ALTER TABLE outbox_schedules ADD COLUMN paused_at INTEGER;
-- The scheduler's other state, as JSON.
ALTER TABLE outbox_schedules ADD COLUMN state TEXT NOT NULL DEFAULT '{}';
-- The settings that are in force, as JSON.
ALTER TABLE outbox_schedules ADD COLUMN definition TEXT;

-- The recent runs of each schedule.
CREATE TABLE outbox_schedule_runs (
    name         TEXT    NOT NULL,
    scheduled_at INTEGER NOT NULL,
    id           TEXT    NOT NULL COLLATE NOCASE,
    is_manual    INTEGER NOT NULL,
    enqueued_at  INTEGER NOT NULL,
    -- A copy of the event's result, which outlasts the event.
    status       TEXT    NOT NULL DEFAULT 'PENDING',
    settled_at   INTEGER,
    failed_at    INTEGER,
    retry_count  INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (name, scheduled_at, id)
) WITHOUT ROWID;
CREATE INDEX outbox_unfinished_runs ON outbox_schedule_runs (name) WHERE status <> 'PUBLISHED';

-- Records the result of a run whose event is deleted. An event in flight is deleted when it succeeds.
CREATE TRIGGER outbox_on_run_delete AFTER DELETE ON outbox_tasks WHEN OLD.aggregate_type = 'outbox-schedule' AND OLD.status <> 'PENDING'
BEGIN
    UPDATE outbox_schedule_runs SET status = replace(OLD.status, 'PROCESSING', 'PUBLISHED'),
        settled_at = coalesce(OLD.settled_at, CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)),
        failed_at = OLD.failed_at, retry_count = OLD.retry_count
    WHERE name = OLD.aggregate_id AND status <> 'PUBLISHED' AND id = OLD.id;
END;

-- Processes of release 722e7b8 and plain SQL change last_tick without setting the revision. Such a process may have an outdated
-- definition. It cannot fire while the schedule is paused or a newer process runs it, nor for a time that a newer process has
-- checked. It treats the skipped update as a tick that another process has fired.
CREATE TRIGGER outbox_guard_last_tick BEFORE UPDATE OF last_tick ON outbox_schedules
    WHEN NEW.revision = OLD.revision AND NEW.last_tick > OLD.last_tick
        AND NEW.last_tick <= (julianday('now') - 2440587.5) * 86400000 + 1
        AND (OLD.paused_at IS NOT NULL
            OR OLD.checked_until >= min(NEW.last_tick, (julianday('now') - 2440587.5) * 86400000 - 30000))
BEGIN
    SELECT RAISE(IGNORE);
END;

CREATE TRIGGER outbox_on_last_tick AFTER UPDATE OF last_tick ON outbox_schedules WHEN NEW.revision = OLD.revision
BEGIN
    UPDATE outbox_schedules SET revision = revision + 1, checked_until = NULL WHERE name = NEW.name;
END;

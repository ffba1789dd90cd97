-- The first and the latest failure and snooze of unsettled rows. Triggers maintain the table, so that the writes of
-- earlier releases and of plain SQL are included.
CREATE TABLE outbox_ages (
    seq        INTEGER NOT NULL,
    -- 'failed' for failed attempts and lost leases, or 'snoozed' for the snoozes and interruptions of a job.
    kind       TEXT    NOT NULL,
    queue      TEXT    NOT NULL,
    first_at   INTEGER NOT NULL DEFAULT (CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)),
    last_at    INTEGER NOT NULL DEFAULT (CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)),
    -- last_at - first_at. An index on that expression would make SQLAlchemy's reflection print a warning.
    span       INTEGER NOT NULL DEFAULT 0,
    -- 0 while the row waits for another reason, such as a snooze after a failure.
    is_current INTEGER NOT NULL DEFAULT 1,
    PRIMARY KEY (seq, kind)
) WITHOUT ROWID;
CREATE INDEX outbox_ages_failed ON outbox_ages (queue, first_at) WHERE kind = 'failed' AND is_current;
CREATE INDEX outbox_ages_snoozed ON outbox_ages (queue, span) WHERE kind = 'snoozed' AND is_current;

-- Claims and heartbeats set none of these columns, and the condition is false for a first attempt that succeeds.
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
        NEW.status IN ('PUBLISHED', 'FAILED') OR OLD.settled_at IS NOT NULL OR NEW.queue <> OLD.queue
        -- A job that snoozes itself resets its lost leases, and plain SQL can reset everything.
        OR kind = 'failed' AND NEW.retry_count = 0 AND NEW.lost_count = 0 AND (OLD.lost_count > 0 OR NEW.last_error IS NULL));

    -- A job that has lost leases is failing even while it is snoozed, because claims snooze suspected poison jobs.
    UPDATE outbox_ages SET is_current = NOT is_current WHERE seq = NEW.seq AND is_current <> CASE
        WHEN NEW.last_error = 'snoozed by the worker' THEN kind = 'snoozed' OR NEW.lost_count > 0
        ELSE kind = 'failed' AND NEW.held_since IS NULL END;
END;

CREATE TRIGGER outbox_delete_age AFTER DELETE ON outbox_tasks
    WHEN OLD.settled_at IS NULL AND (OLD.last_error <> 'no answer yet' OR max(OLD.retry_count, OLD.lost_count) > 0)
BEGIN
    DELETE FROM outbox_ages WHERE seq = OLD.seq;
END;

-- Add the rows that are already waiting. The history can also have the attempts before an operator's retry, so only
-- the latest ones count. A ready row that has lost a claim needs no entry, because it still counts from created_at.
INSERT INTO outbox_ages (seq, kind, queue, first_at, last_at, is_current)
    SELECT seq, 'failed', queue, min(updated_at, coalesce((
        SELECT at FROM outbox_tries AS attempt WHERE seq = t.seq AND +at >= t.created_at
          AND (SELECT count(*) FROM outbox_tries WHERE seq = t.seq AND +at > attempt.at) < t.retry_count
        ORDER BY rowid LIMIT 1), updated_at)), updated_at,
        CASE WHEN last_error = 'snoozed by the worker' THEN lost_count > 0 ELSE held_since IS NULL END
    FROM outbox_tasks AS t INDEXED BY outbox_parked
    WHERE settled_at IS NULL AND available_at IS NOT NULL AND max(retry_count, lost_count) > 0;
INSERT INTO outbox_ages (seq, kind, queue, first_at, last_at)
    SELECT seq, 'snoozed', queue, first_at, last_at FROM outbox_snoozes CROSS JOIN outbox_tasks USING (seq)
    WHERE settled_at IS NULL AND last_error = 'snoozed by the worker';
UPDATE outbox_ages SET span = last_at - first_at WHERE last_at <> first_at;

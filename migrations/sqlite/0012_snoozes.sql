-- The consecutive snoozes of each job. A new column in outbox_tasks would break archives that copy whole rows.
CREATE TABLE outbox_snoozes (
    seq      INTEGER PRIMARY KEY,
    count    INTEGER NOT NULL,
    first_at INTEGER NOT NULL,
    last_at  INTEGER NOT NULL,
    reason   TEXT
);
CREATE INDEX outbox_snoozes_first_at ON outbox_snoozes (first_at);

DROP TRIGGER IF EXISTS outbox_on_delete;
CREATE TRIGGER outbox_on_delete AFTER DELETE ON outbox_tasks WHEN OLD.last_error IS NOT NULL
BEGIN
    DELETE FROM outbox_tries WHERE seq = OLD.seq;
    DELETE FROM outbox_snoozes WHERE seq = OLD.seq;
END;

-- Corrects two values of available_at that would send a new event early. An error would fail the application's transaction.

-- Times from the year 9000 on mark the rows that wait for their key or their endpoint, and a relay would send such a row with
-- those. A restore must keep them, and is recognised by its seq. Only a BEFORE trigger can see whether the seq was supplied, and
-- only an AFTER trigger can change the row, so this table passes the seq between them. It is empty between statements.
CREATE TABLE _outbox_supplied_seqs (seq INTEGER PRIMARY KEY);

CREATE TRIGGER outbox_seq_supplied BEFORE INSERT ON outbox_tasks WHEN NEW.available_at >= 221845392000000 AND NEW.seq > 0
BEGIN
    DELETE FROM _outbox_supplied_seqs;
    INSERT INTO _outbox_supplied_seqs VALUES (NEW.seq);
END;

CREATE TRIGGER outbox_reserved_time AFTER INSERT ON outbox_tasks WHEN NEW.available_at >= 221845392000000
BEGIN
    -- The last day of the year 8999.
    UPDATE outbox_tasks SET available_at = 221845305600000 WHERE seq = NEW.seq AND NEW.seq NOT IN _outbox_supplied_seqs;
    DELETE FROM _outbox_supplied_seqs;
END;

-- A time that has passed makes a row ready. A unique job becomes due instead, because its duplicates are found through the index
-- outbox_parked, which contains only rows with an available_at.
--
-- SQLite's own functions return seconds. As milliseconds, their results up to the year 9999 would lie before 1979.
DROP TRIGGER IF EXISTS outbox_past_is_ready;
CREATE TRIGGER outbox_past_is_ready AFTER INSERT ON outbox_tasks
    WHEN NEW.available_at <= CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)
BEGIN
    UPDATE outbox_tasks SET available_at = CASE
        WHEN NEW.available_at BETWEEN CAST(strftime('%s', 'now') AS INTEGER) + 1 AND 253402300799
            THEN min(NEW.available_at * 1000, 221845305600000)
        WHEN NEW.aggregate_type = 'outbox-unique' THEN CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) END
    WHERE seq = NEW.seq;
END;

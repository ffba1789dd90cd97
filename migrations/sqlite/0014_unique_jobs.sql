-- A time that has passed makes a row ready. A unique job becomes due instead, because its duplicates are found through the index
-- outbox_parked, which contains only rows with an available_at.
DROP TRIGGER IF EXISTS outbox_past_is_ready;
CREATE TRIGGER outbox_past_is_ready AFTER INSERT ON outbox_tasks
    WHEN NEW.available_at <= CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)
BEGIN
    UPDATE outbox_tasks
    SET available_at = CASE NEW.aggregate_type WHEN 'outbox-unique' THEN CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) END
    WHERE seq = NEW.seq;
END;

-- Enqueues a job whose waiting duplicates are merged when one of them starts:
-- INSERT INTO outbox_enqueue_unique_job (queue, type, unique_key, payload) VALUES (...).
CREATE VIEW outbox_enqueue_unique_job (queue, type, unique_key, payload, available_at, max_retries, headers)
    AS SELECT '', '', '', '', 0, 0, '' WHERE 0;
CREATE TRIGGER outbox_enqueue_unique_job_insert INSTEAD OF INSERT ON outbox_enqueue_unique_job
BEGIN
    SELECT RAISE(ABORT, 'outbox_enqueue_unique_job: queue, type and unique_key must not be NULL or empty')
    WHERE coalesce(NEW.queue, '') = '' OR coalesce(NEW.type, '') = '' OR coalesce(NEW.unique_key, '') = '';
    SELECT RAISE(ABORT, 'outbox_enqueue_unique_job: type and unique_key must have at most 1023 bytes together, and no CR or LF: use a shorter key or a hash of it')
    WHERE length(CAST(NEW.type || NEW.unique_key AS BLOB)) > 1023
        OR instr(NEW.type || NEW.unique_key, char(10)) OR instr(NEW.type || NEW.unique_key, char(13));
    INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, event_type, payload, available_at, max_retries, headers)
    VALUES (NEW.queue, 'outbox-unique', NEW.type || '/' || NEW.unique_key, NEW.type, NEW.payload, coalesce(NEW.available_at, 0),
        NEW.max_retries, NEW.headers);
END;

-- Finds the parked rows of a key. outbox_parked also lists its delayed rows, which a claim would have to read under the write lock.
CREATE INDEX outbox_followers ON outbox_tasks (queue, aggregate_type, aggregate_id, seq)
    WHERE settled_at IS NULL AND available_at = 9223372036854775807;

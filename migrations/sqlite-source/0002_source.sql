-- The tables of a source on SQLite. You can run this script repeatedly.

-- The event columns are those of a SQLite store, so the same INSERT works. The relay checks their limits.
CREATE TABLE IF NOT EXISTS outbox_tasks (
    -- Without AUTOINCREMENT, SQLite would reuse the numbers of deleted rows.
    seq            INTEGER PRIMARY KEY AUTOINCREMENT,
    -- The default is a UUIDv7.
    id             TEXT    NOT NULL COLLATE NOCASE UNIQUE DEFAULT (lower(printf('%08x-%04x-7%.3s-%.1s%.3s-%s',
                       CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) >> 16,
                       CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) & 65535,
                       hex(randomblob(2)), substr('89ab', 1 + (random() & 3)), hex(randomblob(2)), hex(randomblob(6))))),
    -- Microseconds since 1970 UTC. Together with seq, it identifies the row even after a restore.
    inserted_us    INTEGER NOT NULL DEFAULT (CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) * 1000),
    -- Only the relay may set this. It means that the store has a copy, so the row is not read again.
    held           INTEGER NOT NULL DEFAULT 0,
    queue          TEXT    NOT NULL DEFAULT 'default',
    aggregate_type TEXT    NOT NULL,
    aggregate_id   TEXT    NOT NULL,
    event_type     TEXT,
    -- Milliseconds since 1970 UTC.
    available_at   INTEGER,
    max_retries    INTEGER,
    priority       INTEGER NOT NULL DEFAULT 0,
    content_type   TEXT,
    destination    TEXT,
    -- A JSON object of strings.
    headers        TEXT,
    -- TEXT is JSON or plain text, a BLOB is binary, and NULL is a tombstone.
    payload
);
CREATE INDEX IF NOT EXISTS outbox_order ON outbox_tasks (held, seq);

-- INSERT OR IGNORE would silently skip a row that violates NOT NULL or a CHECK. It cannot ignore a trigger's error.
CREATE TRIGGER IF NOT EXISTS outbox_insert_guard BEFORE INSERT ON outbox_tasks
BEGIN
    SELECT CASE
        WHEN NEW.aggregate_type IS NULL OR NEW.aggregate_id IS NULL
        THEN RAISE(ABORT, 'outbox_tasks.aggregate_type or aggregate_id is missing: write both as text')
        WHEN NEW.id IS NULL OR NEW.queue IS NULL OR typeof(NEW.priority) <> 'integer'
        THEN RAISE(ABORT, 'outbox_tasks.id, queue or priority is NULL or has the wrong type: write a value, or leave the column out')
        WHEN typeof(NEW.available_at) NOT IN ('integer', 'null')
        THEN RAISE(ABORT, 'outbox_tasks.available_at is not an integer: write milliseconds since 1970 UTC, or leave the column out')
        WHEN typeof(NEW.max_retries) NOT IN ('integer', 'null')
        THEN RAISE(ABORT, 'outbox_tasks.max_retries is not an integer: write one, or leave the column out')
        WHEN typeof(NEW.payload) IN ('integer', 'real')
        THEN RAISE(ABORT, 'outbox_tasks.payload is a number: write JSON as text, or bytes')
        WHEN NEW.held IS NOT 0 OR typeof(NEW.inserted_us) <> 'integer'
        THEN RAISE(ABORT, 'outbox_tasks.held and inserted_us belong to the relay: leave both columns out')
    END;
END;

-- Enqueues a job that has no ordering key: INSERT INTO outbox_enqueue_job (queue, type, payload) VALUES (...).
CREATE VIEW IF NOT EXISTS outbox_enqueue_job (queue, type, payload, available_at, priority, max_retries, headers)
    AS SELECT '', '', '', 0, 0, 0, '' WHERE 0;
CREATE TRIGGER IF NOT EXISTS outbox_enqueue_job_insert INSTEAD OF INSERT ON outbox_enqueue_job
BEGIN
    SELECT RAISE(ABORT, 'outbox_enqueue_job: queue and type must not be NULL or empty')
    WHERE coalesce(NEW.queue, '') = '' OR coalesce(NEW.type, '') = '';
    INSERT INTO outbox_tasks
        (queue, aggregate_type, aggregate_id, event_type, payload, available_at, priority, max_retries, headers)
    VALUES (NEW.queue, 'outbox-job', lower(hex(randomblob(16))), NEW.type, NEW.payload, NEW.available_at,
        coalesce(NEW.priority, 0), NEW.max_retries, NEW.headers);
END;

-- Enqueues a job whose waiting duplicates are merged when one of them starts:
-- INSERT INTO outbox_enqueue_unique_job (queue, type, unique_key, payload) VALUES (...).
CREATE VIEW IF NOT EXISTS outbox_enqueue_unique_job (queue, type, unique_key, payload, available_at, max_retries, headers)
    AS SELECT '', '', '', '', 0, 0, '' WHERE 0;
CREATE TRIGGER IF NOT EXISTS outbox_enqueue_unique_job_insert INSTEAD OF INSERT ON outbox_enqueue_unique_job
BEGIN
    SELECT RAISE(ABORT, 'outbox_enqueue_unique_job: queue, type and unique_key must not be NULL or empty')
    WHERE coalesce(NEW.queue, '') = '' OR coalesce(NEW.type, '') = '' OR coalesce(NEW.unique_key, '') = '';
    SELECT RAISE(ABORT, 'outbox_enqueue_unique_job: type and unique_key must have at most 1023 bytes together, and no CR or LF: use a shorter key or a hash of it')
    WHERE length(CAST(NEW.type || NEW.unique_key AS BLOB)) > 1023
        OR instr(NEW.type || NEW.unique_key, char(10)) OR instr(NEW.type || NEW.unique_key, char(13));
    INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, event_type, payload, available_at, max_retries, headers)
    VALUES (NEW.queue, 'outbox-unique', NEW.type || '/' || NEW.unique_key, NEW.type, NEW.payload, NEW.available_at,
        NEW.max_retries, NEW.headers);
END;

-- Internal. It has one row, which producers never use.
CREATE TABLE IF NOT EXISTS outbox_reader (
    one         INTEGER PRIMARY KEY CHECK (one = 1),
    version     INTEGER NOT NULL DEFAULT 2,
    -- The latest breaking migration. A relay that does not know it refuses the source.
    min_version INTEGER NOT NULL DEFAULT 1,
    -- Identifies the contents of the store to which the held marks refer.
    token       INTEGER NOT NULL DEFAULT 0,
    holder      TEXT,
    -- Seconds since 1970 UTC.
    lease_until INTEGER NOT NULL DEFAULT 0
);

-- Internal. What writers add to the id of an idempotency key, so that two databases do not send the same id.
-- AUTOINCREMENT keeps the offset in sqlite_sequence. Writers read it there, so that their statement also works without this table.
CREATE TABLE IF NOT EXISTS outbox_identity (
    id_offset INTEGER PRIMARY KEY AUTOINCREMENT CHECK (id_offset BETWEEN 0 AND 281474976710655)
);

-- A new row replaces the offset, so that a data-only restore brings the original's.
CREATE TRIGGER IF NOT EXISTS outbox_replace_offset BEFORE INSERT ON outbox_identity
BEGIN
    DELETE FROM outbox_identity;
    UPDATE sqlite_sequence SET seq = NEW.id_offset WHERE name = 'outbox_identity';
END;

-- A source that is already complete, or has had events, keeps its ids.
INSERT INTO outbox_identity (id_offset)
SELECT random() & 281474976710655
WHERE NOT EXISTS (SELECT 1 FROM outbox_reader)
    AND NOT EXISTS (SELECT 1 FROM sqlite_sequence WHERE name IN ('outbox_tasks', 'outbox_identity') AND seq > 0);

-- This comes last, because the row shows that the migration is complete.
INSERT OR IGNORE INTO outbox_reader (one) VALUES (1);

PRAGMA journal_mode=WAL;
PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE outbox_tasks (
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
INSERT INTO outbox_tasks VALUES(1,'01a2ff61-313b-71fc-9511-c9412e2acb43',1799580889403000,1,'sqlite-events','Order','delivered','source-delivered',NULL,NULL,0,NULL,NULL,NULL,'{"state": "source-delivered"}');
INSERT INTO outbox_tasks VALUES(2,'01a2ff61-3168-79df-badb-b32786b7a3d5',1799580889448000,1,'sqlite-events','Order','dead','source-dead',NULL,NULL,0,NULL,NULL,NULL,'{"state": "source-dead"}');
INSERT INTO outbox_tasks VALUES(3,'01a2ff61-317d-7a02-a275-082a400d0ee4',1799580889469000,1,'sqlite-events','Order','dead','behind-dead',NULL,NULL,0,NULL,NULL,NULL,'{"state": "behind-dead"}');
INSERT INTO outbox_tasks VALUES(4,'01a2ff61-31a4-7678-b263-c3278d045b1b',1799580889508000,1,'sqlite-events','Order','retrying','source-retrying',NULL,NULL,0,NULL,NULL,NULL,'{"state": "source-retrying"}');
INSERT INTO outbox_tasks VALUES(5,'01a2ff61-31c0-71ba-9d06-64d3a2c95230',1799580889536000,1,'sqlite-events','Order','delayed','source-delayed',1799584489000,NULL,0,NULL,NULL,NULL,'{"state": "source-delayed"}');
INSERT INTO outbox_tasks VALUES(6,'01a2ff61-31df-72ed-ad77-b99096645ed7',1799580889567000,1,'sqlite-events','Order','invalid','source-invalid',NULL,NULL,0,NULL,NULL,'["acme"]','{"state": "source-invalid"}');
INSERT INTO outbox_tasks VALUES(7,'01a2ff61-31ff-70c9-af1a-29b77b60344a',1799580889599000,1,'sqlite-fan-out','Order','fanned-out','fanned-out',NULL,NULL,0,NULL,NULL,NULL,'{"state": "fanned-out"}');
INSERT INTO outbox_tasks VALUES(8,'0194f3a0-5c00-7000-8000-000000000001',1799580889661000,1,'sqlite-paused','Order','paused','paused-1',NULL,NULL,0,NULL,NULL,NULL,'{"state": "paused-1"}');
INSERT INTO outbox_tasks VALUES(9,'01a2ff61-327b-7ac0-b7d2-cb3e50ea0e75',1799580889723000,1,'sqlite-paused','Order','paused','paused-2',NULL,NULL,0,NULL,NULL,NULL,'{"state": "paused-2"}');
INSERT INTO outbox_tasks VALUES(10,'01a2ff61-367f-7b6c-b71a-a7aa07d70ee7',1799580890751000,0,'sqlite-paused','Order','paused','last-batch',NULL,NULL,0,NULL,NULL,NULL,'{"state": "last-batch"}');
INSERT INTO outbox_tasks VALUES(11,'01a2ff61-3c9f-7818-a7f1-f75fc81cd436',1799580892319000,0,'sqlite-paused','Order','paused','unmarked',NULL,NULL,0,NULL,NULL,NULL,'{"state": "unmarked"}');
CREATE TABLE outbox_reader (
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
INSERT INTO outbox_reader VALUES(1,2,1,1771494002404761792,'sqlite-reader#50806720:822b33ad/acme',1799580906);
CREATE TABLE outbox_identity (
    id_offset INTEGER PRIMARY KEY AUTOINCREMENT CHECK (id_offset BETWEEN 0 AND 281474976710655)
);
INSERT INTO outbox_identity VALUES(139569588653455);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES('outbox_identity',139569588653455);
INSERT INTO sqlite_sequence VALUES('outbox_tasks',11);
CREATE INDEX outbox_order ON outbox_tasks (held, seq);
CREATE TRIGGER outbox_insert_guard BEFORE INSERT ON outbox_tasks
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
CREATE VIEW outbox_enqueue_job (queue, type, payload, available_at, priority, max_retries, headers)
    AS SELECT '', '', '', 0, 0, 0, '' WHERE 0;
CREATE TRIGGER outbox_enqueue_job_insert INSTEAD OF INSERT ON outbox_enqueue_job
BEGIN
    SELECT RAISE(ABORT, 'outbox_enqueue_job: queue and type must not be NULL or empty')
    WHERE coalesce(NEW.queue, '') = '' OR coalesce(NEW.type, '') = '';
    INSERT INTO outbox_tasks
        (queue, aggregate_type, aggregate_id, event_type, payload, available_at, priority, max_retries, headers)
    VALUES (NEW.queue, 'outbox-job', lower(hex(randomblob(16))), NEW.type, NEW.payload, NEW.available_at,
        coalesce(NEW.priority, 0), NEW.max_retries, NEW.headers);
END;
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
    VALUES (NEW.queue, 'outbox-unique', NEW.type || '/' || NEW.unique_key, NEW.type, NEW.payload, NEW.available_at,
        NEW.max_retries, NEW.headers);
END;
CREATE TRIGGER outbox_replace_offset BEFORE INSERT ON outbox_identity
BEGIN
    DELETE FROM outbox_identity;
    UPDATE sqlite_sequence SET seq = NEW.id_offset WHERE name = 'outbox_identity';
END;
COMMIT;

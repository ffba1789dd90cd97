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
INSERT INTO outbox_tasks VALUES(1,'01a2ff60-c275-799d-8e5b-d9f3933574f2',1799580861045000,1,'sqlite-events','Order','delivered','source-delivered',NULL,NULL,0,NULL,NULL,NULL,'{"state": "source-delivered"}');
INSERT INTO outbox_tasks VALUES(2,'01a2ff60-c2b4-7a9f-94d0-7f4dbcb1a1d6',1799580861108000,1,'sqlite-events','Order','dead','source-dead',NULL,NULL,0,NULL,NULL,NULL,'{"state": "source-dead"}');
INSERT INTO outbox_tasks VALUES(3,'01a2ff60-c2ed-7839-8893-4afcdb4291d7',1799580861165000,1,'sqlite-events','Order','dead','behind-dead',NULL,NULL,0,NULL,NULL,NULL,'{"state": "behind-dead"}');
INSERT INTO outbox_tasks VALUES(4,'01a2ff60-c327-7161-88e1-27639103bb71',1799580861223000,1,'sqlite-events','Order','retrying','source-retrying',NULL,NULL,0,NULL,NULL,NULL,'{"state": "source-retrying"}');
INSERT INTO outbox_tasks VALUES(5,'01a2ff60-c35e-7beb-b312-8c83b895ef2f',1799580861278000,1,'sqlite-events','Order','delayed','source-delayed',1799584461000,NULL,0,NULL,NULL,NULL,'{"state": "source-delayed"}');
INSERT INTO outbox_tasks VALUES(6,'01a2ff60-c36f-79aa-8a87-64b37fd79291',1799580861295000,1,'sqlite-events','Order','invalid','source-invalid',NULL,NULL,0,NULL,NULL,'["acme"]','{"state": "source-invalid"}');
INSERT INTO outbox_tasks VALUES(7,'01a2ff60-c3a1-7c92-b59e-07c1cff7886e',1799580861345000,1,'sqlite-fan-out','Order','fanned-out','fanned-out',NULL,NULL,0,NULL,NULL,NULL,'{"state": "fanned-out"}');
INSERT INTO outbox_tasks VALUES(8,'0194f3a0-5c00-7000-8000-000000000001',1799580861407000,1,'sqlite-paused','Order','paused','paused-1',NULL,NULL,0,NULL,NULL,NULL,'{"state": "paused-1"}');
INSERT INTO outbox_tasks VALUES(9,'01a2ff60-c428-7464-8005-5291319201bf',1799580861480000,1,'sqlite-paused','Order','paused','paused-2',NULL,NULL,0,NULL,NULL,NULL,'{"state": "paused-2"}');
INSERT INTO outbox_tasks VALUES(10,'01a2ff60-c69d-7db4-aca3-43dad9fd63ce',1799580862109000,0,'sqlite-paused','Order','paused','last-batch',NULL,NULL,0,NULL,NULL,NULL,'{"state": "last-batch"}');
INSERT INTO outbox_tasks VALUES(11,'01a2ff60-cbbf-7a0b-9e44-9d140ef0bdb3',1799580863423000,0,'sqlite-paused','Order','paused','unmarked',NULL,NULL,0,NULL,NULL,NULL,'{"state": "unmarked"}');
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
INSERT INTO outbox_reader VALUES(1,2,1,8467953913480894596,'sqlite-reader#18d9c6f5:822b33ad/acme',1799580877);
CREATE TABLE outbox_identity (
    id_offset INTEGER PRIMARY KEY AUTOINCREMENT CHECK (id_offset BETWEEN 0 AND 281474976710655)
);
INSERT INTO outbox_identity VALUES(147905516212466);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES('outbox_identity',147905516212466);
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

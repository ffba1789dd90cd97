-- The tables of a source on MySQL or MariaDB. You can run this script repeatedly.
-- It does not change existing tables, so a source of version 1 keeps its ids and its grants.

-- There is no CHECK, and no unique index besides seq. INSERT IGNORE therefore drops no row, and a repeated id blocks no producer.
-- Each text column is wider than its limit, so a value that a session without strict mode truncates is still invalid.
-- In an optional column, NULL selects the default, because ORMs send it for a field that is not set.
CREATE TABLE IF NOT EXISTS outbox_tasks (
    seq             BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY,
    -- If this is NULL, the relay derives the id from idempotency_key, or else from inserted_us and seq.
    -- The comment tells a producer that may only insert whether it needs the offset.
    id              VARCHAR(37) COMMENT 'Keys use outbox_reader.id_offset',
    idempotency_key VARCHAR(1025),
    queue           VARCHAR(129) DEFAULT 'default',
    aggregate_type  VARCHAR(256) NOT NULL,
    aggregate_id    VARCHAR(1025) NOT NULL,
    event_type      VARCHAR(256),
    content_type    VARCHAR(256),
    destination     VARCHAR(1025),
    headers         MEDIUMTEXT,
    -- The type JSON would not keep the text unchanged.
    payload         LONGBLOB,
    -- Counted from inserted_us.
    delay_seconds   BIGINT,
    priority        BIGINT DEFAULT 0,
    max_retries     BIGINT,
    -- Microseconds since 1970 UTC. Together with seq, it identifies the row even after a restore.
    inserted_us     BIGINT NOT NULL DEFAULT (TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))),
    -- Only the relay may set this. It means that the store has a copy, so the row is not read again.
    held            BOOLEAN NOT NULL DEFAULT FALSE,
    KEY outbox_order (held, seq)
) ENGINE = InnoDB CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- Internal. It has one row, of which producers read only id_offset.
CREATE TABLE IF NOT EXISTS outbox_reader (
    one         TINYINT NOT NULL PRIMARY KEY,
    version     INT NOT NULL DEFAULT 2,
    -- The latest breaking migration. A relay that does not know it refuses the source.
    min_version INT NOT NULL DEFAULT 2,
    -- Identifies the contents of the store to which the held marks refer.
    token       BIGINT NOT NULL DEFAULT 0,
    holder      VARCHAR(255),
    lease_until DATETIME(6) NOT NULL DEFAULT '2000-01-01',
    -- What this source adds to the id of an idempotency key, so that two databases do not send the same id.
    id_offset   BIGINT NOT NULL DEFAULT (IF(min_version = 1, 0, CONV(HEX(RANDOM_BYTES(6)), 16, 10))),
    -- A SERIALIZABLE producer locks what it reads. With this index, that is not the row, which the relay updates.
    KEY outbox_offset (id_offset)
) ENGINE = InnoDB CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- This comes last, because the row shows that the migration is complete. An outbox_tasks of version 1 gets no offset.
INSERT IGNORE INTO outbox_reader (one, min_version)
SELECT 1, IF(column_comment = 'Keys use outbox_reader.id_offset', 2, 1) FROM information_schema.columns
WHERE table_schema = DATABASE() AND table_name = 'outbox_tasks' AND column_name = 'id';

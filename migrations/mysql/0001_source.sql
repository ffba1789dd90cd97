-- The tables of a source on MySQL or MariaDB. You can run this script repeatedly.

-- There is no CHECK, and no unique index besides seq. INSERT IGNORE therefore drops no row, and a repeated id blocks no producer.
-- Each text column is wider than its limit, so a value that a session without strict mode truncates is still invalid.
-- In an optional column, NULL selects the default, because ORMs send it for a field that is not set.
CREATE TABLE IF NOT EXISTS outbox_tasks (
    seq             BIGINT NOT NULL AUTO_INCREMENT PRIMARY KEY,
    -- If this is NULL, the relay derives the id from idempotency_key, or else from inserted_us and seq.
    id              VARCHAR(37),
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

-- Internal. It has one row, which producers never use.
CREATE TABLE IF NOT EXISTS outbox_reader (
    one         TINYINT NOT NULL PRIMARY KEY,
    version     INT NOT NULL DEFAULT 1,
    -- The latest breaking migration. A relay that does not know it refuses the source.
    min_version INT NOT NULL DEFAULT 1,
    -- Identifies the contents of the store to which the held marks refer.
    token       BIGINT NOT NULL DEFAULT 0,
    holder      VARCHAR(255),
    lease_until DATETIME(6) NOT NULL DEFAULT '2000-01-01'
) ENGINE = InnoDB CHARACTER SET utf8mb4 COLLATE utf8mb4_bin;

-- This comes last, because the row shows that the migration is complete.
INSERT IGNORE INTO outbox_reader (one) VALUES (1);

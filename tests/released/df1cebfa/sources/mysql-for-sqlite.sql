-- SQL dialect: mysql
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

-- The relay's user needs these privileges:
-- GRANT SELECT, UPDATE (held), DELETE ON outbox_tasks TO 'relay'@'%';
-- GRANT SELECT, UPDATE ON outbox_reader TO 'relay'@'%';
-- The application's user needs this one:
-- GRANT INSERT ON outbox_tasks TO 'app'@'%';
-- To use idempotency keys through the Rust crate, it also needs this one:
-- GRANT SELECT (id_offset) ON outbox_reader TO 'app'@'%';
-- With a pattern such as tenant_*, this grant also covers the databases that you create later:
-- GRANT SELECT, INSERT, UPDATE, DELETE ON `tenant\_%`.* TO 'relay'@'%';
-- If you grant each tenant separately instead, add this one, so that the relay reports a tenant whose grants are missing:
-- GRANT SHOW DATABASES ON *.* TO 'relay'@'%';

DELETE FROM outbox_reader;
INSERT INTO outbox_reader VALUES (1,2,2,3216392917519059454,'mysql-reader#d24997b8:e3b0c442/','2027-01-10 11:34:33.880214',132600788568230);
INSERT INTO outbox_tasks VALUES (1,NULL,NULL,'mysql-events','Order','delivered','source-delivered',NULL,NULL,NULL,'{"state": "source-delivered"}',NULL,0,NULL,1799580857963287,1);
INSERT INTO outbox_tasks VALUES (2,NULL,NULL,'mysql-events','Order','dead','source-dead',NULL,NULL,NULL,'{"state": "source-dead"}',NULL,0,NULL,1799580858005824,1);
INSERT INTO outbox_tasks VALUES (3,NULL,NULL,'mysql-events','Order','dead','behind-dead',NULL,NULL,NULL,'{"state": "behind-dead"}',NULL,0,NULL,1799580858051590,1);
INSERT INTO outbox_tasks VALUES (4,NULL,NULL,'mysql-events','Order','retrying','source-retrying',NULL,NULL,NULL,'{"state": "source-retrying"}',NULL,0,NULL,1799580858086780,1);
INSERT INTO outbox_tasks VALUES (5,NULL,NULL,'mysql-events','Order','delayed','source-delayed',NULL,NULL,NULL,'{"state": "source-delayed"}',3600,0,NULL,1799580858131271,1);
INSERT INTO outbox_tasks VALUES (6,NULL,NULL,'mysql-events','Order','invalid','source-invalid',NULL,NULL,'["acme"]','{"state": "source-invalid"}',NULL,0,NULL,1799580858158970,1);
INSERT INTO outbox_tasks VALUES (7,NULL,NULL,'mysql-fan-out','Order','fanned-out','fanned-out',NULL,NULL,NULL,'{"state": "fanned-out"}',NULL,0,NULL,1799580858197957,1);
INSERT INTO outbox_tasks VALUES (8,'0194f3a0-5c00-7000-8000-000000000001',NULL,'mysql-paused','Order','paused','paused-1',NULL,NULL,NULL,'{"state": "paused-1"}',NULL,0,NULL,1799580858230130,1);
INSERT INTO outbox_tasks VALUES (9,NULL,'order-2','mysql-paused','Order','paused','paused-2',NULL,NULL,NULL,'{"state": "paused-2"}',NULL,0,NULL,1799580858262779,1);
INSERT INTO outbox_tasks VALUES (10,NULL,NULL,'mysql-paused','Order','paused','last-batch',NULL,NULL,NULL,'{"state": "last-batch"}',NULL,0,NULL,1799580858718173,0);
INSERT INTO outbox_tasks VALUES (11,NULL,NULL,'mysql-paused','Order','paused','unmarked',NULL,NULL,NULL,'{"state": "unmarked"}',NULL,0,NULL,1799580860017735,0);

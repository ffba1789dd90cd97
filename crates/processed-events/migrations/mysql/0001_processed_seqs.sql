-- The highest seq that a consumer has seen of each aggregate.
CREATE TABLE IF NOT EXISTS {table} (
    -- A text column could ignore case and trailing spaces. Together, these fit InnoDB's limit of 3,072 bytes for a key.
    aggregate_type VARBINARY(1500) NOT NULL,
    aggregate_id   VARBINARY(1500) NOT NULL,
    -- NULL means that the row was inserted to lock the aggregate, and no seq has been recorded yet.
    seq            BIGINT,
    -- In UTC.
    seen_at        DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    PRIMARY KEY (aggregate_type, aggregate_id)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;

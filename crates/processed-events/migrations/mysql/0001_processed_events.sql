-- The events that a consumer has processed. Each row is written in the transaction that applies its event.
CREATE TABLE IF NOT EXISTS {table} (
    -- A text column could ignore case and trailing spaces. An empty id would make every event a duplicate of the first.
    event_id     VARBINARY(1024) NOT NULL PRIMARY KEY CHECK (LENGTH(event_id) > 0),
    -- In UTC.
    processed_at DATETIME(6) NOT NULL DEFAULT (UTC_TIMESTAMP(6)),
    -- For the purge.
    KEY processed_at (processed_at)
) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;

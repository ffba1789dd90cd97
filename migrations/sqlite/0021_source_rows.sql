-- Records each row that has been copied from a source. Only a record proves that the store has the row's event.

CREATE TABLE outbox_source_rows (
    -- The name in outbox_sources.
    source      TEXT    NOT NULL,
    -- These two identify the row in the source.
    seq         INTEGER NOT NULL,
    inserted_us INTEGER NOT NULL,
    -- The row's event, or a copy that fan-out has made of it.
    event_id    TEXT    NOT NULL,
    -- Whether that is a delivery to a customer's endpoint.
    is_delivery INTEGER NOT NULL DEFAULT 0,
    PRIMARY KEY (source, seq, inserted_us, event_id)
) WITHOUT ROWID;
CREATE INDEX outbox_source_rows_event ON outbox_source_rows (event_id);

CREATE TABLE outbox_source_fan_out (
    one              INTEGER PRIMARY KEY CHECK (one = 1),
    -- The counter of seq before the first record. The copies of later events get their ids from the seq in the source.
    after_seq        INTEGER NOT NULL,
    -- Whether a source was read into another store before, and this store has had no endpoint since.
    awaits_endpoints INTEGER NOT NULL
);

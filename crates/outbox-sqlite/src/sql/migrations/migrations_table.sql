CREATE TABLE IF NOT EXISTS _outbox_migrations (
    version    INTEGER PRIMARY KEY,
    name       TEXT    NOT NULL,
    -- 1 if relays that predate this migration can no longer use the tables.
    breaking   INTEGER NOT NULL,
    applied_at INTEGER NOT NULL DEFAULT (CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER))
);

CREATE TABLE IF NOT EXISTS outbox_adopted_rows (
    seq INTEGER PRIMARY KEY, source TEXT NOT NULL, row_key TEXT NOT NULL, copied_at INTEGER NOT NULL DEFAULT 0,
    UNIQUE (source, row_key))

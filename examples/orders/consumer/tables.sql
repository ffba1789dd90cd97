-- The consumer's own tables, for PostgreSQL and SQLite.
CREATE TABLE balances (account_id TEXT PRIMARY KEY, cents BIGINT NOT NULL CHECK (cents >= 0));
CREATE TABLE rejected_messages (
    rejected_at TIMESTAMPTZ NOT NULL DEFAULT CURRENT_TIMESTAMP,
    reason      TEXT        NOT NULL,
    envelope    TEXT        NOT NULL,
    body        BYTEA       NOT NULL
);

-- The applied and duplicates columns count deliveries, to show the effect of deduplication.
CREATE TABLE IF NOT EXISTS balances (
    account_id TEXT PRIMARY KEY,
    cents BIGINT NOT NULL,
    applied BIGINT NOT NULL DEFAULT 1,
    duplicates BIGINT NOT NULL DEFAULT 0
);

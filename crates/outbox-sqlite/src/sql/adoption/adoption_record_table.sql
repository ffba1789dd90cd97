CREATE TABLE IF NOT EXISTS outbox_adoptions (source TEXT NOT NULL PRIMARY KEY, options TEXT NOT NULL, pending TEXT, adopted_at INTEGER NOT NULL)

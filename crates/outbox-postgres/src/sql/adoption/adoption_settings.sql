-- The trigger function has the same search_path. Row-level security must fail the statements instead of hiding rows.
set local search_path = pg_catalog, pg_temp;
set local row_security = off;
-- The import is in order. This setting must last until the commit.
set local outbox.keeps_seq = on;
set local lock_timeout = '1s'

-- This lock makes migrations run one at a time. Without it, CREATE TABLE IF NOT EXISTS can fail when two
-- sessions create the same table concurrently.
SELECT pg_advisory_xact_lock(hashtextextended('processed-events', 0));

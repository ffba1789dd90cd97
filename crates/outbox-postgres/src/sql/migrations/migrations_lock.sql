-- Tries to take the migration lock without waiting. A waiting statement holds a snapshot, and would deadlock
-- with another process's CREATE INDEX CONCURRENTLY.
select pg_try_advisory_xact_lock(hashtextextended('outbox migrations ' || {schema_literal}, 0))

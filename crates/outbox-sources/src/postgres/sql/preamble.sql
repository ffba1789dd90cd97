-- Starts every request, so that nothing depends on the session, and a pooler needs no setting.
SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
-- A policy must raise an error instead of hiding rows, and a tenant's functions must not replace the server's.
SET LOCAL row_security = off; SET LOCAL search_path = pg_catalog, pg_temp;
SET LOCAL synchronous_commit = on; SET LOCAL lock_timeout = 2000; SET LOCAL statement_timeout = 30000;
-- The statistics usually describe an empty table.
SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off; SET LOCAL plan_cache_mode = force_generic_plan;
SET LOCAL jit = off; SET LOCAL max_parallel_workers_per_gather = 0;

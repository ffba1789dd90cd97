-- Identifies the database, and the schema in which the session's search path finds outbox_tasks.
SELECT date_part('epoch', pg_postmaster_start_time()) AS server, current_database() AS database, nspname AS schema,
    (SELECT count(*) FROM pg_class WHERE relnamespace = n.oid AND relname = 'outbox_queues') AS is_store,
    current_setting('transaction_read_only') AS read_only
FROM (SELECT) AS always LEFT JOIN pg_namespace AS n ON n.oid = (SELECT relnamespace FROM pg_class WHERE oid = to_regclass('outbox_tasks'))

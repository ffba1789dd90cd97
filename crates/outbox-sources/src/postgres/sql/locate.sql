-- Identifies the database, and the schema in which the session's search path finds outbox_tasks.
SELECT date_part('epoch', pg_postmaster_start_time()) AS server, current_database() AS database,
    current_setting('transaction_read_only') AS read_only,
    (SELECT nspname FROM pg_class AS c JOIN pg_namespace AS n ON n.oid = relnamespace WHERE c.oid = to_regclass('outbox_tasks')) AS schema

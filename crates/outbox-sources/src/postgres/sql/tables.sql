-- Describes the source's schema from the catalogue, which needs no grant. `problem` is a reason to refuse it.
SELECT split_part(current_setting('server_version'), ' ', 1) AS version, (n.oid IS NOT NULL)::int AS has_schema,
    (SELECT count(*) FROM pg_class WHERE relnamespace = n.oid AND relname = 'outbox_queues') AS is_store,
    (SELECT count(*) FROM pg_class WHERE relnamespace = n.oid AND relname = 'outbox_reader') AS has_reader,
    (SELECT string_agg(attname, ',') FROM pg_attribute WHERE attrelid = t.oid AND attnum > 0) AS columns,
    coalesce(g.tgenabled IN ('O', 'A'), false)::int AS keeps_order,
    coalesce(g.oid IS NULL AND pg_has_role(t.relowner, 'USAGE'), false)::int AS can_add_trigger,
    CASE WHEN has_table_privilege(s.oid, 'SELECT') THEN s.oid::regclass::text END AS readable_sequence,
    -- Aurora rejects the function.
    (to_regproc('aurora_version') IS NULL AND has_function_privilege('pg_last_wal_replay_lsn()', 'EXECUTE'))::int AS has_replay_position,
    CASE
        WHEN current_setting('server_version_num')::int < 130000 OR version() ~ 'CockroachDB|-YB-'
            THEN 'the server is not supported: use PostgreSQL 13 or newer'
        WHEN current_setting('server_encoding') <> 'UTF8'
            THEN 'the database''s encoding is not UTF8: convert the database, or use it as store.url instead'
        WHEN t.oid IS NULL THEN NULL
        WHEN t.relkind <> 'r'
            THEN 'outbox_tasks is partitioned, or is not a table: replace it by the one that `outbox migrate sql --source` prints'
        WHEN t.relpersistence <> 'p' THEN 'outbox_tasks is unlogged, so a crash would empty it: run ALTER TABLE outbox_tasks SET LOGGED'
        WHEN 3 > (SELECT count(DISTINCT ending)
                FROM pg_index, unnest(ARRAY['btree (seq, inserted_us)', 'btree (xid)', 'btree (((seq + 0))) WHERE held']) AS ending
                WHERE indrelid = t.oid AND indisvalid AND replace(pg_get_indexdef(indexrelid), '"', '') LIKE '%' || ending)
            THEN 'outbox_tasks lacks a valid index: let its restore finish, or create the indexes that `outbox migrate sql --source` prints'
        WHEN NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = s.oid AND refobjid = t.oid)
            THEN 'the trigger for commit order cannot find the sequence of outbox_tasks: rename that to outbox_tasks_seq_seq'
        WHEN (SELECT seqcache FROM pg_sequence WHERE seqrelid = s.oid) > 1
            THEN 'the sequence of outbox_tasks has a cache, which reorders events: run ALTER TABLE outbox_tasks ALTER seq SET CACHE 1'
        WHEN t.relrowsecurity AND NOT (o.rolsuper OR o.rolbypassrls) AND (t.relforcerowsecurity OR NOT pg_has_role(o.oid, t.relowner, 'USAGE'))
            THEN 'row-level security hides events from the trigger that keeps their order: give outbox_commit_order() the table''s owner, '
                'and run ALTER TABLE outbox_tasks NO FORCE ROW LEVEL SECURITY'
    END AS problem
FROM (SELECT) AS always
    LEFT JOIN pg_namespace AS n ON nspname = {schema_name}::name
    LEFT JOIN pg_class AS t ON t.relnamespace = n.oid AND t.relname = 'outbox_tasks'
    LEFT JOIN pg_class AS s ON s.relnamespace = n.oid AND s.relname = 'outbox_tasks_seq_seq'
    LEFT JOIN pg_trigger AS g ON tgrelid = t.oid AND tgname = 'outbox_commit_order'
    LEFT JOIN pg_roles AS o ON o.oid = (SELECT proowner FROM pg_proc WHERE oid = tgfoid)

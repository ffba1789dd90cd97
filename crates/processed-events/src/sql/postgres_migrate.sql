-- The body of a DO block that runs a table's migration only if there is something to create. IF NOT EXISTS is not enough,
-- because CREATE INDEX first checks privileges and waits for every open consumer transaction.
DECLARE
    -- Finds the table where the migration would create it, unless it lacks the purge's index and this role can add one.
    migrated_table CURSOR FOR
        SELECT pg_class.oid FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
        WHERE nspname = coalesce({schema_name}, current_schema()) AND relname = {table_name}
          AND NOT EXISTS (
              SELECT FROM pg_attribute
              WHERE attrelid = pg_class.oid AND attname = 'processed_at'
                AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = attrelid AND indkey[0] = attnum)
                AND pg_has_role(relowner, 'USAGE') AND has_schema_privilege(relnamespace, 'CREATE'));
BEGIN
    FOR existing IN migrated_table LOOP RETURN; END LOOP;
    -- CREATE TABLE IF NOT EXISTS can fail when two sessions create the same table concurrently.
    PERFORM pg_advisory_xact_lock(hashtextextended('processed-events', 0));
    -- The previous holder of the lock may have created the table.
    FOR existing IN migrated_table LOOP RETURN; END LOOP;
    {migration}
END

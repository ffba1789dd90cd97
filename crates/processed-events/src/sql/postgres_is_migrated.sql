-- Returns a row if the table exists where the migration would create it, unless it lacks the purge's index and this role can add one.
-- IF NOT EXISTS is not enough, because CREATE INDEX first checks privileges and waits for every open consumer transaction.
SELECT 1 FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
WHERE nspname = coalesce({schema_name}, current_schema()) AND relname = {table_name}
  AND NOT EXISTS (
      SELECT FROM pg_attribute
      WHERE attrelid = pg_class.oid AND attname = 'processed_at' AND relkind IN ('r', 'p')
        AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = attrelid AND indkey[0] = attnum AND indpred IS NULL)
        AND pg_has_role(relowner, 'USAGE') AND has_schema_privilege(relnamespace, 'CREATE'))

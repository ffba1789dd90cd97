-- The parameter names outbox_tasks. Only a source has outbox_reader in the same schema.
SELECT EXISTS (SELECT FROM pg_class AS tasks JOIN pg_class AS reader USING (relnamespace)
    WHERE tasks.oid = to_regclass($1) AND reader.relname = 'outbox_reader')

-- Returns no row if the table is missing, and otherwise whether it rolls back and keeps different keys apart.
SELECT CAST(COALESCE(engine = 'InnoDB' AND (
    SELECT MIN(data_type = 'varbinary' AND character_maximum_length >= 1024)
    FROM information_schema.columns
    WHERE table_schema = COALESCE(?, DATABASE()) AND table_name = ? AND column_key = 'PRI'), 0) AS SIGNED)
FROM information_schema.tables
WHERE table_schema = COALESCE(?, DATABASE()) AND table_name = ?

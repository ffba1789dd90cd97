SELECT column1, column2, column3, column4, column5, column6, column7, column8, column9, column10, column11,
    CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) + column12
FROM (VALUES {values})
-- The limit leaves out the padding. Without the cast, SQLite would compile the statement again for each call.
LIMIT CAST(? AS INTEGER)

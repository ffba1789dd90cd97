-- Like sqlite_row.sql, but takes the parameters of postgres_insert_one.sql: text, then the binary payload.
VALUES ({id}, ?2, ?3, ?4, ?5, coalesce(?6, ?13), ?7, ?8, ?9, CAST(?10 AS INTEGER), CAST(?11 AS INTEGER),
    CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) + CAST(?12 AS INTEGER))

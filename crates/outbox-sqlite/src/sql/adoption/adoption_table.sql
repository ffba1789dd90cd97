-- Returns whether the table ?1 has a rowid, and its definition from the first CHECK constraint on.
SELECT NOT wr, coalesce(substr(sql, nullif(instr(upper(sql), 'CHECK'), 0)), '')
FROM pragma_table_list(?1) AS t JOIN sqlite_master AS m ON m.type = 'table' AND m.name = t.name WHERE schema = 'main'

-- Lists the table named ?1. If ?1 is NULL, it lists every table with a payload column.
SELECT name, type = 'table' FROM pragma_table_list AS t
WHERE schema = 'main' AND CASE WHEN ?1 IS NOT NULL THEN name = ?1 COLLATE NOCASE
    WHEN type = 'table' THEN EXISTS (SELECT 1 FROM pragma_table_xinfo(t.name) AS c WHERE c.name = 'payload' COLLATE NOCASE) END
ORDER BY name

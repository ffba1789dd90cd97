-- Returns the columns of the table ?1 whose values are unique among all rows.
SELECT lower(c.name) FROM pragma_index_list(?1) AS i, pragma_index_info(i.name) AS c
WHERE i."unique" AND NOT i.partial GROUP BY i.name HAVING count(*) = 1 AND c.name IS NOT NULL

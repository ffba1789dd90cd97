-- Lists the databases on which this user has a privilege. MariaDB lists other directories, such as lost+found, with the prefix #mysql50#.
SELECT schema_name AS name FROM information_schema.schemata
WHERE schema_name NOT IN ('information_schema', 'mysql', 'performance_schema', 'sys') AND schema_name NOT LIKE '#mysql50#%'

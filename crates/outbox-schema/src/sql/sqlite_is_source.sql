-- Only the table of a source has the column held. The parameter is the database's name.
SELECT EXISTS (SELECT 1 FROM pragma_table_info('outbox_tasks', ?1) WHERE name = 'held')

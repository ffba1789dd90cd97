-- If only outbox_tasks was created again, outbox_reader can lack the column. The name then refers to the outer query's.
SELECT (SELECT id_offset FROM {qualifier}outbox_reader) FROM (SELECT 0 AS id_offset) AS version_1

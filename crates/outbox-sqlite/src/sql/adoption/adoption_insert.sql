INSERT INTO outbox_tasks ({columns})
SELECT {values}
FROM {table} WHERE {rows}

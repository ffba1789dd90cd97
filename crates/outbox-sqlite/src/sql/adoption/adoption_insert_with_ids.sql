-- Skip the rows that are in the outbox already. A row gets a new id if a different event has its id.
INSERT INTO outbox_tasks ({columns})
SELECT {aliases}
FROM (
    SELECT {values}
    FROM {table} WHERE {rows})
WHERE NOT EXISTS (
    SELECT 1 FROM outbox_tasks AS existing
    WHERE {is_same_event})

-- Returns whether a row of the source ?1 is finished, or NULL if it has no record.
SELECT min(NOT EXISTS (SELECT 1 FROM outbox_tasks WHERE id = record.event_id
    AND (settled_at IS NULL OR failed_at IS NOT NULL AND NOT record.is_delivery)))
FROM outbox_source_rows AS record WHERE source = ?1 || '' AND seq = ?2 AND inserted_us = ?3

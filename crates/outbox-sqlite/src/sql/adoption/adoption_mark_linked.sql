{mark}
-- The link becomes active only now, so that the mark does not count as a change by the producer.
UPDATE outbox_adopted_rows SET copied_at = coalesce((SELECT updated_at FROM outbox_tasks AS t WHERE t.seq = outbox_adopted_rows.seq), 0)
WHERE source = {source} AND row_key = {new_key};

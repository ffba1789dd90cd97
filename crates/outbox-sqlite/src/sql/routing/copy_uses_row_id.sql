-- Returns whether a copy gets the id that is derived from its source's row. ?1 is the seq of its original, and ?2 is its other id.
SELECT EXISTS (SELECT 1 FROM outbox_source_fan_out WHERE ?1 > after_seq) AND NOT EXISTS (SELECT 1 FROM outbox_tasks WHERE id = ?2)

-- Gives the copy ?1 the records of its original ?2, so that the original's row stays in the source until the copy is finished.
INSERT OR IGNORE INTO outbox_source_rows (source, seq, inserted_us, event_id, is_delivery)
SELECT source, seq, inserted_us, ?1, ?3 FROM outbox_source_rows WHERE event_id = ?2

SELECT seq, inserted_us FROM outbox_source_rows WHERE source = ?1 || '' AND seq > ?2 ORDER BY seq, inserted_us LIMIT ?3

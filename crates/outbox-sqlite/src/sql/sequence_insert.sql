INSERT INTO sqlite_sequence (name, seq) VALUES ('outbox_tasks', ?1)

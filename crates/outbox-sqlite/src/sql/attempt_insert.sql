INSERT INTO outbox_tries (seq, at, error) VALUES (?1, ?2, ?3)

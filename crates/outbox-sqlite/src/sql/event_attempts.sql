SELECT at, error FROM outbox_tries WHERE seq = ?1 ORDER BY at, rowid

DELETE FROM outbox_tries WHERE rowid IN (SELECT rowid FROM outbox_tries WHERE at < ?1 - 30 * 86400000 ORDER BY at LIMIT ?2)

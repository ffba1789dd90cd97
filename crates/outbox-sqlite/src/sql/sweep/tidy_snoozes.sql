DELETE FROM outbox_snoozes WHERE seq IN (SELECT seq FROM outbox_snoozes WHERE first_at < ?1 - 30 * 86400000 ORDER BY first_at LIMIT ?2)

-- Names the worker ?2 in the latest failed attempt of job ?1.
UPDATE outbox_tries SET worker = ?2 WHERE rowid = (SELECT max(rowid) FROM outbox_tries WHERE seq = ?1)

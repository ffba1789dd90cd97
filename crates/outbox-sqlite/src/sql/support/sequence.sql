-- Returns the highest existing seq and the current value of the AUTOINCREMENT counter.
SELECT coalesce((SELECT max(seq) FROM outbox_tasks), 0),
       coalesce((SELECT seq FROM sqlite_sequence WHERE name = 'outbox_tasks'), 0)

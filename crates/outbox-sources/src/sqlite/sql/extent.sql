SELECT token,
    (SELECT min(seq) FROM outbox_tasks WHERE held = 0) AS first_unmarked,
    (SELECT max(seq) FROM outbox_tasks) AS highest
FROM outbox_reader

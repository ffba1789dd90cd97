SELECT token,
    (SELECT seq FROM outbox_tasks FORCE INDEX (outbox_order) WHERE held = 0 ORDER BY seq LIMIT 1) AS first_unmarked,
    (SELECT MAX(seq) FROM outbox_tasks) AS highest
FROM outbox_reader WHERE one = 1

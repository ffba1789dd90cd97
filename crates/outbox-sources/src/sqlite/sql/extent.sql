SELECT version, min_version, token, holder, lease_until, lease_until - unixepoch() BETWEEN 1 AND 60 AS is_leased,
    (SELECT min(seq) FROM outbox_tasks WHERE held = 0) AS first_unmarked,
    (SELECT max(seq) FROM outbox_tasks) AS highest
FROM (SELECT 1) LEFT JOIN outbox_reader

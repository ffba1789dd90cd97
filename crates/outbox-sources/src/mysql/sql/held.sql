-- Returns a page of held rows, and some rows whose mark is invalid. Without any, it returns one row that has only the token.
SELECT reader.token,
    (SELECT seq FROM outbox_tasks FORCE INDEX (outbox_order) WHERE held = 1 ORDER BY seq DESC LIMIT 1) AS highest,
    page.seq, page.inserted_us, page.held
FROM outbox_reader AS reader
LEFT JOIN (
    (SELECT seq, inserted_us, held FROM outbox_tasks FORCE INDEX (outbox_order) WHERE held = 1 AND seq > {after} ORDER BY seq LIMIT {limit})
    UNION ALL
    (SELECT seq, inserted_us, held FROM outbox_tasks FORCE INDEX (outbox_order) WHERE held < 0 OR held > 1 LIMIT {limit})
    ) AS page ON TRUE
WHERE reader.one = 1

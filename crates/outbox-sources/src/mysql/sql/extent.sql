SELECT reader.version, reader.min_version, reader.token, reader.holder,
    TIMESTAMPDIFF(MICROSECOND, '1970-01-01', reader.lease_until) AS lease_until,
    reader.lease_until BETWEEN UTC_TIMESTAMP(6) AND UTC_TIMESTAMP(6) + INTERVAL 1 MINUTE AS is_leased,
    (SELECT seq FROM outbox_tasks FORCE INDEX (outbox_order) WHERE held = 0 ORDER BY seq LIMIT 1) AS first_unmarked,
    (SELECT MAX(seq) FROM outbox_tasks) AS highest
FROM (SELECT 1 AS one) AS always LEFT JOIN outbox_reader AS reader ON reader.one = always.one

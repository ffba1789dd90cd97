SELECT queue, sum(disabled_at IS NULL AND failing_since IS NULL), sum(disabled_at IS NULL AND failing_since IS NOT NULL),
    count(disabled_at)
FROM outbox_endpoints GROUP BY queue ORDER BY queue

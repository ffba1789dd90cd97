SELECT (SELECT held FROM {qualifier}outbox_tasks FORCE INDEX (outbox_order) ORDER BY held, seq LIMIT 1) AS held,
    {writable} AS is_writable

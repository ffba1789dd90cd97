-- Returns, per queue, the number of snoozed events, one of their errors, and the number of claims that
-- expired more than ?1 ms ago. Events snoozed because the sink is unavailable (error prefix ?2) are excluded,
-- because an unavailable sink has its own alarm. So are jobs that a worker has snoozed (error ?3).
SELECT queue, SUM(held), MIN(reason), SUM(expired)
FROM (
    SELECT queue, 1 AS held, last_error AS reason, 0 AS expired FROM outbox_tasks
    WHERE settled_at IS NULL AND held_since IS NOT NULL AND instr(last_error, ?2) <> 1 AND last_error <> ?3
    UNION ALL
    SELECT queue, 0, NULL, 1 FROM outbox_claims
    WHERE lease_until < CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) - ?1
)
GROUP BY queue ORDER BY queue

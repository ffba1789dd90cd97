-- Returns the open claims per queue and relay. A claim is overdue if it expired more than ?1 ms before the time ?2.
SELECT queue, relay, sum(task_count), sum(lease_until < ?2 - ?1), max(lease_until) - ?2
FROM outbox_claims GROUP BY queue, relay ORDER BY queue, relay

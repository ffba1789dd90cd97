-- Returns the limits in force for queue ?1, or for all queues if ?1 is NULL. ?2 is the current time.
SELECT l.queue, max_in_flight, rate_count, rate_seconds, rate_burst, (bucket_full_at - ?2) / 1000.0
FROM outbox_limits AS l CROSS JOIN outbox_queues AS q ON q.queue = l.queue
WHERE q.limited AND l.queue = coalesce(?1, l.queue)

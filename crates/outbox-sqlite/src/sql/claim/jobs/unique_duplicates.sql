-- Returns up to ?2 waiting duplicates of the unique job in row ?1, with the size of their payloads.
SELECT other.seq, coalesce(octet_length(other.payload), 0)
FROM outbox_tasks AS job CROSS JOIN outbox_tasks AS other INDEXED BY outbox_parked
    ON other.queue = job.queue AND other.aggregate_type = job.aggregate_type AND other.aggregate_id = job.aggregate_id
WHERE job.seq = ?1 AND other.settled_at IS NULL AND other.available_at IS NOT NULL
  AND other.status = 'PENDING' AND other.last_error IS NULL AND other.event_type = job.event_type AND other.seq <> job.seq
ORDER BY other.seq
LIMIT ?2 + 0

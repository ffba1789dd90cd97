-- Returns up to ?2 other waiting rows with the key and type of the unique job in row ?1, and whether each may be merged at time ?3.
-- The job's delay starts at updated_at, which leaves out the time before a move or a replay.
SELECT other.seq, other.id, coalesce(octet_length(other.payload), 0) AS bytes,
    other.last_error IS NULL AND (other.available_at <= ?3 OR other.available_at = 9223372036854775807
        OR other.available_at - other.created_at
            <= iif(job.available_at < 9223372036854775807, max(job.available_at - job.updated_at, 0), 0) + 1000) AS is_duplicate
FROM outbox_tasks AS job CROSS JOIN outbox_tasks AS other INDEXED BY outbox_parked
    ON other.queue = job.queue AND other.aggregate_type = job.aggregate_type AND other.aggregate_id = job.aggregate_id
WHERE job.seq = ?1 AND other.settled_at IS NULL AND other.available_at IS NOT NULL
  AND other.status = 'PENDING' AND other.event_type = job.event_type AND other.seq <> job.seq
ORDER BY other.seq
LIMIT ?2

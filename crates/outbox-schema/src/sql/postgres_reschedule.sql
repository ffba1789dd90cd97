-- $2 is a time in microseconds since 1970, and $3 a delay in microseconds. One of them is NULL. Later years are reserved.
-- Setting status and settled_at fires the trigger for manual changes, which returns the job to its queue.
UPDATE {table} SET status = 'PENDING', settled_at = now(), last_error = NULL,
    available_at = least('8999-12-31 00:00+00', coalesce(
        timestamptz 'epoch' + $2::bigint * interval '1 microsecond', clock_timestamp() + $3::bigint * interval '1 microsecond'))
WHERE id = $1 AND status = 'PENDING'

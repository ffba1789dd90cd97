-- The time until which the unfinished action a holds its queues, or NULL if it does not. A move that has changed only some of its
-- events has left keys in two queues, so its hold outlasts its process.
CASE WHEN a.what = 'move' AND a.events > 0 AND a.processed < a.total THEN 9223372036854775807
    WHEN a.state = 'running' THEN a.lease_until END

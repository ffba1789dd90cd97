-- Returns the holds that are in force at the time ?1.
SELECT held.value AS queue, a.no, a.state = 'running' AND a.lease_until > ?1 AS is_running
FROM outbox_actions AS a, json_each(a.held_queues) AS held
WHERE a.command IS NOT NULL AND {hold_end} > ?1 ORDER BY a.no

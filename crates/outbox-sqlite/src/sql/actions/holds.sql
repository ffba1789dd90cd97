-- Returns the holds that are in force at the time ?1.
SELECT queue, no, state = 'running' AND lease_until > ?1 AS is_running
FROM _outbox_holds JOIN outbox_actions ON no = action WHERE held_until > ?1 ORDER BY no

-- Adds the queues in the JSON array ?3 to those that action ?1 holds.
UPDATE outbox_actions SET held_queues = (
    SELECT json_group_array(value) FROM (SELECT value FROM json_each(held_queues) UNION SELECT value FROM json_each(?3)))
WHERE no = ?1 AND runner = ?2 AND command IS NOT NULL

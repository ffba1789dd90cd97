-- Makes room for the ?3 ids in the JSON array ?4, and returns the first new ordinal. A cancel holds the queues of these events.
UPDATE outbox_actions SET selected = selected + ?3, total = max(total, selected + ?3),
    held_queues = CASE WHEN what = 'cancel' THEN (
        SELECT json_group_array(queue) FROM (
            SELECT value AS queue FROM json_each(held_queues)
            UNION SELECT t.queue FROM json_each(?4) AS e CROSS JOIN outbox_tasks AS t ON t.id = e.value)) ELSE held_queues END
WHERE no = ?1 AND runner = ?2 AND command IS NOT NULL
RETURNING selected - ?3

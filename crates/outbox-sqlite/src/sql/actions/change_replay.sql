-- The header lets a sink tell a replay from a retry. ?2 identifies the replay.
UPDATE outbox_tasks SET status = 'PENDING',
    headers = CASE WHEN json_valid(coalesce(headers, '{}')) THEN json_set(coalesce(headers, '{}'), '$."x-outbox-replay"', ?2 || '')
        ELSE headers END
WHERE seq = ?1

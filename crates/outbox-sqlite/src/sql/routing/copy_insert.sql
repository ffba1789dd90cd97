-- Inserts the copies of fan-out in the given order. ?1 is a JSON array with an array for each copy: its id, its source's id and
-- seq, its queue and headers, whether it keeps the source's destination, and its endpoint or null.
INSERT INTO outbox_tasks (id, queue, aggregate_type, aggregate_id, event_type, payload, content_type, headers, destination, priority,
    available_at)
SELECT json_extract(copy.value, '$[0]'), json_extract(copy.value, '$[3]'),
    coalesce('endpoint:' || json_extract(copy.value, '$[6]'), aggregate_type),
    CASE WHEN json_extract(copy.value, '$[6]') IS NULL THEN aggregate_id ELSE aggregate_type || '/' || aggregate_id END,
    event_type, payload, content_type, json_extract(copy.value, '$[4]'),
    CASE WHEN json_extract(copy.value, '$[5]') THEN destination ELSE json_extract(copy.value, '$[6]') END, priority,
    -- Only unique jobs with an available_at are merged. The insert trigger replaces this time with the current one.
    CASE WHEN json_extract(copy.value, '$[6]') IS NULL AND aggregate_type = 'outbox-unique' THEN 0 END
FROM json_each(?1) AS copy CROSS JOIN outbox_tasks AS source
WHERE source.seq = json_extract(copy.value, '$[2]') AND source.id = json_extract(copy.value, '$[1]')
ORDER BY copy.key
ON CONFLICT (id) DO NOTHING

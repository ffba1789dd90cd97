-- Returns the actions that have ended but still have a selection, and those older than 90 days that still have a list of events.
SELECT no, has_selection, has_events FROM (
    SELECT no, command IS NULL AND EXISTS (SELECT 1 FROM outbox_action_selection WHERE action = no) AS has_selection,
        at < ?1 - 90 * 86400000 AND EXISTS (SELECT 1 FROM outbox_action_events WHERE action = no) AS has_events
    FROM outbox_actions)
WHERE has_selection OR has_events
LIMIT ?2

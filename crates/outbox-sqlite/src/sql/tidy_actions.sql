-- For operator actions older than 90 days, deletes the record of which events they changed. The audit log
-- entries themselves are kept.
DELETE FROM outbox_action_events
WHERE (action, id) IN (
    SELECT e.action, e.id FROM outbox_action_events AS e JOIN outbox_actions AS a ON a.no = e.action
    WHERE a.at < ?1 - 90 * 86400000 LIMIT 1000)

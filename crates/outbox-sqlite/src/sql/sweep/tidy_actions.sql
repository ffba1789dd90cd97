-- Deletes up to ?2 records of which events action ?1 changed. The audit log entry itself is kept.
DELETE FROM outbox_action_events WHERE action = ?1 AND id IN (SELECT id FROM outbox_action_events WHERE action = ?1 LIMIT ?2)

-- Advances schedule ?1 to the tick ?2, unless it has reached that tick. Returns whether its previous event is unsettled.
UPDATE outbox_schedules SET last_tick = ?2 WHERE name = ?1 AND last_tick < ?2
RETURNING EXISTS (SELECT 1 FROM outbox_tasks WHERE id = last_id AND settled_at IS NULL)

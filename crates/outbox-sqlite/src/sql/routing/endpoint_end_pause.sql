-- Ends the pause of the endpoint that the row ?1 is for. ?2 is the current time.
UPDATE outbox_endpoints SET paused_until = ?2
WHERE id = (SELECT destination FROM outbox_tasks WHERE seq = ?1 AND aggregate_type GLOB 'endpoint:*') AND paused_until > ?2

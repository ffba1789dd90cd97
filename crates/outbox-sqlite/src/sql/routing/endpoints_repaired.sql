-- Lists up to ?1 repaired endpoints, and whether each was changed. A success would have cleared its last_error.
SELECT id, queue, last_error IS NOT NULL FROM outbox_endpoints WHERE failing_since IS NULL AND paused_until IS NOT NULL LIMIT ?1

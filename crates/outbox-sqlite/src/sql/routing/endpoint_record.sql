-- Records an endpoint's latest result. ?2 is the error, ?3 is the time, and ?4 is disable_after in milliseconds, or NULL.
UPDATE outbox_endpoints SET last_error = ?2,
    failing_since = CASE WHEN ?2 IS NOT NULL THEN coalesce(failing_since, ?3) END,
    disabled_at = CASE WHEN ?2 IS NOT NULL AND ?3 - failing_since >= ?4 THEN ?3 END
WHERE id = ?1 AND disabled_at IS NULL
RETURNING disabled_at IS NOT NULL

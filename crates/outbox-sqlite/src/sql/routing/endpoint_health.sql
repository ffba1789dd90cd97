SELECT id, queue, tenant, event_types, disabled_at, failing_since, last_error,
    CASE WHEN failing_since IS NOT NULL AND paused_until > ?6 THEN paused_until END
FROM outbox_endpoints
WHERE (?1 IS NULL OR id IN (SELECT value FROM json_each(?1))) AND (?2 IS NULL OR queue = ?2) AND (?3 IS NULL OR tenant = ?3)
    AND (?4 IS NULL
        OR ?4 = CASE WHEN disabled_at IS NOT NULL THEN 'disabled' WHEN failing_since IS NOT NULL THEN 'failing' ELSE 'healthy' END)
ORDER BY CASE WHEN disabled_at IS NULL THEN failing_since END NULLS LAST, disabled_at IS NULL, id LIMIT ?5

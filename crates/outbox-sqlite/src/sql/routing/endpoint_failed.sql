-- Records a failure of the endpoint ?1 at the time ?2, with the error ?3. The other values are in milliseconds: the pause ?4,
-- disable_after ?5, and the longest gap ?6 within a period of failures. The last two may be NULL.
UPDATE outbox_endpoints SET last_error = ?3, failing_since = coalesce(since, ?2),
    paused_until = max(?2 + ?4, CASE WHEN since IS NULL THEN 0 ELSE coalesce(paused_until, 0) END),
    disabled_at = CASE WHEN since + ?5 <= ?2 THEN ?2 END
FROM (
    SELECT CASE WHEN coalesce(paused_until, failing_since + ?5) + ?6 < ?2 THEN NULL ELSE failing_since END AS since
    FROM outbox_endpoints WHERE id = ?1)
WHERE id = ?1 AND disabled_at IS NULL
RETURNING disabled_at IS NOT NULL

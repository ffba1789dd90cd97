-- Records a success of the endpoint ?1 at the time ?2, unless it is paused. It counts as repaired if it has failed for ?3 ms.
UPDATE outbox_endpoints SET last_error = NULL, failing_since = NULL,
    paused_until = CASE WHEN failing_since IS NULL THEN paused_until WHEN failing_since <= ?2 - ?3 THEN ?2 END
WHERE id = ?1 AND disabled_at IS NULL AND (failing_since IS NOT NULL AND paused_until > ?2) IS NOT true

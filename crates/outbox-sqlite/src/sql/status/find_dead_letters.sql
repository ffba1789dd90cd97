-- Finds the latest ?11 matching dead letters in queue ?2. The arguments and the columns are those of find_events.sql.
SELECT 0, seq, id, queue, aggregate_type, aggregate_id, event_type, status, created_at, available_at, settled_at, failed_at,
    retry_count, max_retries, lost_count, last_error, substr(receipt, 1, 1000), 0 AS is_snoozed
FROM outbox_tasks AS t INDEXED BY outbox_failed_at
WHERE queue = ?2 AND failed_at >= coalesce(?8, -9223372036854775807)
  AND failed_at < min(coalesce(?9, 9223372036854775807), coalesce(?14 + 1, 9223372036854775807))
  AND failed_at > -9223372036854775807 AND (?14 IS NULL OR failed_at < ?14 OR seq < ?15)
  AND (?4 IS NULL OR coalesce(event_type, '') = ?4) AND (?7 IS NULL OR instr(lower(last_error), lower(?7)) > 0)
  AND (?12 IS NULL OR aggregate_id = ?12 OR instr(lower(event_type), lower(?12)) > 0 OR substr(id, 1, length(?13)) = ?13)
  AND (?17 IS NULL OR {is_of_tenant})
ORDER BY failed_at DESC, seq DESC LIMIT ?11

-- This read takes no locks. A DELETE with this condition would lock the gap in which consumers insert, and wait for their rows.
SELECT event_id FROM {table}
WHERE processed_at < UTC_TIMESTAMP(6) - INTERVAL ? MICROSECOND
ORDER BY processed_at
LIMIT ?

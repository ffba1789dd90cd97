UPDATE {table} SET seq = ?, seen_at = UTC_TIMESTAMP(6)
WHERE aggregate_type = ? AND aggregate_id = ? AND (seq IS NULL OR seq < ?)

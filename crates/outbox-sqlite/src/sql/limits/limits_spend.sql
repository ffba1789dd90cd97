-- Takes ?2 tokens from the bucket of queue ?1, if it has a rate limit. ?3 is the current time.
UPDATE outbox_limits SET bucket_full_at = max(bucket_full_at, ?3) + 1000.0 * ?2 * rate_seconds / rate_count
WHERE queue = ?1 AND rate_count IS NOT NULL AND rate_seconds IS NOT NULL

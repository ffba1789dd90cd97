INSERT INTO outbox_limits (queue, max_in_flight, rate_count, rate_seconds, rate_burst) VALUES (?1, ?2, ?3, ?4, ?5)

-- Locks the row exclusively, whether or not it existed. Other statements would deadlock: a locking read or UPDATE of a missing
-- row locks a gap that other aggregates need, and a rejected INSERT takes a shared lock.
INSERT INTO {table} (aggregate_type, aggregate_id, seq, seen_at) VALUES (?, ?, NULL, UTC_TIMESTAMP(6))
ON DUPLICATE KEY UPDATE seq = seq

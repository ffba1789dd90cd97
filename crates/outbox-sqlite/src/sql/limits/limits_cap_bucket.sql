-- Lowers the time at which the bucket of queue ?1 is full to ?2.
UPDATE outbox_limits SET bucket_full_at = ?2 WHERE queue = ?1

-- The worker of a job's failed attempt.
ALTER TABLE outbox_tries ADD COLUMN worker TEXT;

-- Counts the snoozes of each job.

ALTER TABLE outbox_tasks ADD COLUMN snooze_count INTEGER NOT NULL DEFAULT 0;

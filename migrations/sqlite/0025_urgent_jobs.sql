-- Lets the claims of an ordered queue find its urgent jobs. outbox_urgent also lists the jobs with a key, which a claim would have
-- to read past.
CREATE INDEX outbox_urgent_jobs ON outbox_tasks (queue, priority DESC, seq)
    WHERE settled_at IS NULL AND available_at IS NULL AND priority > 0 AND aggregate_type = 'outbox-job';

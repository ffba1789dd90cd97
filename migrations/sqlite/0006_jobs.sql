-- Background jobs. See "Jobs" in docs/state-machine.md.

-- The settings of a job queue, as JSON. NULL for other queues.
ALTER TABLE outbox_queues ADD COLUMN job_policy TEXT;

-- A running job has a claim of its own, whose seq_from and seq_to are the job's seq. These columns are NULL in other claims.
ALTER TABLE outbox_claims ADD COLUMN job_id TEXT COLLATE NOCASE;
ALTER TABLE outbox_claims ADD COLUMN worker TEXT;
ALTER TABLE outbox_claims ADD COLUMN lease_ms INTEGER;
-- Whether an ack keeps the row or deletes it.
ALTER TABLE outbox_claims ADD COLUMN keep INTEGER;
-- The ordering key, if the job blocks one.
ALTER TABLE outbox_claims ADD COLUMN key_type TEXT;
ALTER TABLE outbox_claims ADD COLUMN key_id TEXT;
CREATE UNIQUE INDEX outbox_running_key ON outbox_claims (queue, key_type, key_id) WHERE key_id IS NOT NULL;

-- Internal. Jobs acked with outbox_ack that no process has counted in its statistics yet.
CREATE TABLE outbox_acked (
    queue       TEXT    NOT NULL,
    job_type    TEXT,
    retry_count INTEGER NOT NULL,
    duration_ms INTEGER NOT NULL
);

-- An acked job keeps its claim token, negated, so that a repeated ack is recognised. This trigger must not take the ack for a
-- manual change, so it now tests for an unchanged token.
DROP TRIGGER IF EXISTS outbox_changed;
CREATE TRIGGER outbox_changed AFTER UPDATE OF status, queue, aggregate_type, aggregate_id, failed_at ON outbox_tasks
    WHEN NEW.queue <> OLD.queue OR NEW.aggregate_type <> OLD.aggregate_type OR NEW.aggregate_id <> OLD.aggregate_id
        OR (NEW.status IN ('PENDING', 'PROCESSING')) <> (NEW.settled_at IS NULL)
        OR CASE OLD.status
            WHEN 'PENDING' THEN NEW.settled_at IS NOT NULL
            WHEN 'PROCESSING' THEN NEW.status <> 'PROCESSING' AND NEW.claim_token = OLD.claim_token
                OR NEW.status = 'FAILED' AND NEW.failed_at IS NULL
            ELSE NEW.status <> OLD.status OR (NEW.failed_at IS NULL) <> (OLD.failed_at IS NULL) END
BEGIN
    INSERT INTO _outbox_changed_rows VALUES (NEW.seq, OLD.status, OLD.queue, OLD.aggregate_type, OLD.aggregate_id, OLD.available_at,
        CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER));
END;

-- Acks a job inside the caller's transaction: INSERT INTO outbox_ack (token) VALUES ('<job id>.<claim token>').
CREATE VIEW outbox_ack (token, result) AS SELECT '', '' WHERE 0;
CREATE TRIGGER outbox_ack_insert INSTEAD OF INSERT ON outbox_ack
BEGIN
    -- ROLLBACK, because after ABORT the caller could still commit its earlier writes.
    SELECT RAISE(ROLLBACK, 'outbox_ack: malformed job token; pass the token exactly as you received it with the job')
    WHERE substr(NEW.token, 37) IS NOT '.' || coalesce(CAST(substr(NEW.token, 38) AS INTEGER), 0);
    SELECT RAISE(ROLLBACK, 'outbox_lease_lost: the job is no longer running under this token')
    WHERE NOT EXISTS (
        SELECT 1 FROM outbox_claims AS c JOIN outbox_tasks AS t ON t.id = c.job_id AND t.claim_token = c.token
        WHERE c.token = CAST(substr(NEW.token, 38) AS INTEGER) AND t.id = substr(NEW.token, 1, 36) AND t.status = 'PROCESSING');

    UPDATE outbox_tasks
    SET status = 'PUBLISHED', claim_token = -claim_token, available_at = NULL,
        receipt = substr(CAST(NEW.result AS TEXT), 1, 1000), last_error = nullif(last_error, 'no answer yet'),
        settled_at = CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER),
        updated_at = CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)
    WHERE id = substr(NEW.token, 1, 36);
    INSERT INTO outbox_acked
    SELECT c.queue, t.event_type, t.retry_count, t.settled_at - c.claimed_at
    FROM outbox_claims AS c JOIN outbox_tasks AS t ON t.id = c.job_id WHERE c.token = CAST(substr(NEW.token, 38) AS INTEGER);
    DELETE FROM outbox_tasks
    WHERE id = (SELECT job_id FROM outbox_claims WHERE token = CAST(substr(NEW.token, 38) AS INTEGER) AND NOT keep);
    INSERT INTO _outbox_changed_keys
    SELECT queue, key_type, key_id, seq_from FROM outbox_claims
    WHERE token = CAST(substr(NEW.token, 38) AS INTEGER) AND key_id IS NOT NULL;
    DELETE FROM outbox_claims WHERE token = CAST(substr(NEW.token, 38) AS INTEGER);
END;

-- Enqueues a job that has no ordering key: INSERT INTO outbox_enqueue_job (queue, type, payload) VALUES (...).
CREATE VIEW outbox_enqueue_job (queue, type, payload, available_at, priority, max_retries, headers)
    AS SELECT '', '', '', 0, 0, 0, '' WHERE 0;
CREATE TRIGGER outbox_enqueue_job_insert INSTEAD OF INSERT ON outbox_enqueue_job
BEGIN
    SELECT RAISE(ABORT, 'outbox_enqueue_job: queue and type must not be NULL or empty')
    WHERE coalesce(NEW.queue, '') = '' OR coalesce(NEW.type, '') = '';
    INSERT INTO outbox_tasks
        (queue, aggregate_type, aggregate_id, event_type, payload, available_at, priority, max_retries, headers)
    VALUES (NEW.queue, 'outbox-job', lower(hex(randomblob(16))), NEW.type, NEW.payload, NEW.available_at,
        coalesce(NEW.priority, 0), NEW.max_retries, NEW.headers);
END;

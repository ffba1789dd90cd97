-- Stores the whole result of a job, or a note if it is larger than 64 KiB.

DROP TRIGGER IF EXISTS outbox_ack_insert;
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
        receipt = CASE WHEN length(CAST(NEW.result AS BLOB)) > 65536
            THEN 'result not stored: it has ' || length(CAST(NEW.result AS BLOB)) || ' bytes, but at most 65536 are allowed'
            ELSE CAST(NEW.result AS TEXT) END,
        last_error = nullif(last_error, 'no answer yet'),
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

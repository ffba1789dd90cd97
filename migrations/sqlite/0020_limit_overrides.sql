-- An operator's override of a queue's limits. outbox_limits keeps the limits in force, so the claims of every release obey it.
-- All of these columns are internal, and are NULL unless the queue has an override.
ALTER TABLE outbox_queues ADD COLUMN override_max_in_flight INTEGER;
ALTER TABLE outbox_queues ADD COLUMN override_rate_count INTEGER;
ALTER TABLE outbox_queues ADD COLUMN override_rate_seconds INTEGER;
ALTER TABLE outbox_queues ADD COLUMN override_by TEXT;
ALTER TABLE outbox_queues ADD COLUMN override_at INTEGER;
-- The limits that a reset applies.
ALTER TABLE outbox_queues ADD COLUMN configured_max_in_flight INTEGER;
ALTER TABLE outbox_queues ADD COLUMN configured_rate_count INTEGER;
ALTER TABLE outbox_queues ADD COLUMN configured_rate_seconds INTEGER;
ALTER TABLE outbox_queues ADD COLUMN configured_rate_burst INTEGER;

-- Combines the override and the configured limits into the limits in force, without refilling the token bucket. An overridden
-- rate caps the burst at one second's worth.
CREATE TRIGGER outbox_apply_override AFTER UPDATE OF override_at, configured_max_in_flight ON outbox_queues
    WHEN NEW.override_at IS NOT NULL
BEGIN
    UPDATE outbox_queues SET limited = 1 WHERE queue = NEW.queue;
    UPDATE outbox_limits SET max_in_flight = coalesce(NEW.override_max_in_flight, NEW.configured_max_in_flight),
        rate_count = coalesce(NEW.override_rate_count, NEW.configured_rate_count),
        rate_seconds = coalesce(NEW.override_rate_seconds, NEW.configured_rate_seconds),
        rate_burst = min(NEW.configured_rate_burst, coalesce(
            (NEW.override_rate_count + NEW.override_rate_seconds - 1) / NEW.override_rate_seconds, NEW.configured_rate_burst))
    WHERE queue = NEW.queue;
END;

-- A process of any release stores its limits with a DELETE and an INSERT. Under an override, these triggers redirect both
-- statements to the configured limits.
CREATE TRIGGER outbox_delete_configured_limits BEFORE DELETE ON outbox_limits
    WHEN (SELECT override_at FROM outbox_queues WHERE queue = OLD.queue) IS NOT NULL
BEGIN
    UPDATE outbox_queues SET configured_max_in_flight = NULL, configured_rate_count = NULL, configured_rate_seconds = NULL,
        configured_rate_burst = NULL
    WHERE queue = OLD.queue;
    SELECT RAISE(IGNORE);
END;

CREATE TRIGGER outbox_insert_configured_limits BEFORE INSERT ON outbox_limits
    WHEN (SELECT override_at FROM outbox_queues WHERE queue = NEW.queue) IS NOT NULL
BEGIN
    UPDATE outbox_queues SET configured_max_in_flight = NEW.max_in_flight, configured_rate_count = NEW.rate_count,
        configured_rate_seconds = NEW.rate_seconds, configured_rate_burst = NEW.rate_burst
    WHERE queue = NEW.queue;
    SELECT RAISE(IGNORE);
END;

-- An earlier release runs neither statement if its limits equal those in force. A job queue's policy still has them, with
-- the rate as text such as 100/s.
CREATE TRIGGER outbox_copy_configured_limits AFTER UPDATE OF job_policy ON outbox_queues
    WHEN NEW.override_at IS NOT NULL AND json_valid(NEW.job_policy)
BEGIN
    UPDATE outbox_queues
    SET configured_max_in_flight = nullif(CAST(json_extract(NEW.job_policy, '$.max_in_flight') AS INTEGER), 0),
        configured_rate_count = nullif(CAST(json_extract(NEW.job_policy, '$.rate_limit') AS INTEGER), 0),
        configured_rate_seconds = CASE substr(json_extract(NEW.job_policy, '$.rate_limit'), -2)
            WHEN '/s' THEN 1 WHEN '/m' THEN 60 WHEN '/h' THEN 3600 END,
        configured_rate_burst = nullif(CAST(json_extract(NEW.job_policy, '$.rate_burst') AS INTEGER), 0)
    WHERE queue = NEW.queue;
END;

-- The rate_burst setting, which is the size of the token bucket. NULL stands for one second's worth of tokens.
ALTER TABLE outbox_limits ADD COLUMN rate_burst INTEGER CHECK (rate_burst BETWEEN 1 AND 1000000);

-- An older process that replaces a job queue's policy does not know the column. Without this trigger, the burst would stay in
-- force although the stored policy no longer shows it.
CREATE TRIGGER outbox_policy_replaced AFTER UPDATE OF job_policy ON outbox_queues
    WHEN instr(coalesce(NEW.job_policy, ''), '"rate_burst"') = 0
BEGIN
    UPDATE outbox_limits SET rate_burst = NULL WHERE queue = NEW.queue;
END;

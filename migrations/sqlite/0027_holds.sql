-- Keeps the queues of an interrupted move paused, whichever release's processes use the file.

-- The time until which each unfinished action holds each of its queues, or NULL. A move that has changed only some of its events has left
-- keys in two queues, so its hold outlasts its process.
CREATE VIEW _outbox_holds (queue, action, held_until) AS
SELECT held.value, a.no, CASE WHEN a.what = 'move' AND a.events > 0 AND a.processed < a.total THEN 9223372036854775807
    WHEN a.state = 'running' THEN a.lease_until END
FROM outbox_actions AS a, json_each(a.held_queues) AS held WHERE a.command IS NOT NULL;

-- A cancel of 0.1.4 sets held_until from the running actions alone.
CREATE TRIGGER outbox_keep_hold AFTER UPDATE OF held_until ON outbox_queues
    WHEN NEW.held_until IS NOT 9223372036854775807
        AND EXISTS (SELECT 1 FROM _outbox_holds WHERE queue = NEW.queue AND held_until = 9223372036854775807)
BEGIN
    UPDATE outbox_queues SET held_until = 9223372036854775807 WHERE queue = NEW.queue;
END;

-- Only an operator ends such a move, which also sets lease_until to the current time. A sweep leaves the old value.
CREATE TRIGGER outbox_keep_unfinished_move BEFORE UPDATE OF command ON outbox_actions
    WHEN NEW.command IS NULL AND NEW.lease_until < (julianday('now', '-10 minutes') - 2440587.5) * 86400000
        AND EXISTS (SELECT 1 FROM _outbox_holds WHERE action = OLD.no AND held_until = 9223372036854775807)
BEGIN
    SELECT RAISE(IGNORE);
END;

-- Bulk actions that survive their process. See "Bulk actions" in docs/state-machine.md.

-- These columns are NULL for actions without a selection, and for those of earlier releases.
-- running, done, interrupted or failed
ALTER TABLE outbox_actions ADD COLUMN state TEXT;
ALTER TABLE outbox_actions ADD COLUMN error TEXT;
ALTER TABLE outbox_actions ADD COLUMN total INTEGER;
-- How much of the selection is stored. It is less than total only at the start.
ALTER TABLE outbox_actions ADD COLUMN selected INTEGER;
-- The number of events that were changed or skipped.
ALTER TABLE outbox_actions ADD COLUMN processed INTEGER;
-- Identifies the command that resumes the action. NULL once it cannot be resumed.
ALTER TABLE outbox_actions ADD COLUMN command TEXT;
-- The time per event, if the rate is limited.
ALTER TABLE outbox_actions ADD COLUMN interval_us INTEGER;
-- The fencing token of the process that works on the action.
ALTER TABLE outbox_actions ADD COLUMN runner INTEGER;
ALTER TABLE outbox_actions ADD COLUMN lease_until INTEGER;
-- A JSON array of queue names.
ALTER TABLE outbox_actions ADD COLUMN held_queues TEXT;
CREATE INDEX outbox_unfinished_actions ON outbox_actions (no) WHERE command IS NOT NULL;

-- For a replay, the delivery that the event had before.
ALTER TABLE outbox_action_events ADD COLUMN delivered_at INTEGER;
ALTER TABLE outbox_action_events ADD COLUMN receipt TEXT;

-- Until this time, a running cancel stops claims from the queue.
ALTER TABLE outbox_queues ADD COLUMN held_until INTEGER;

-- The events that unfinished actions have yet to change. change is the action's `what`, except that the undo of a cancel
-- replays some of its events. target is the queue to move the event to.
CREATE TABLE outbox_action_selection (
    action  INTEGER NOT NULL,
    ordinal INTEGER NOT NULL,
    id      TEXT    NOT NULL COLLATE NOCASE,
    change  TEXT    NOT NULL,
    target  TEXT,
    PRIMARY KEY (action, ordinal)
) WITHOUT ROWID;
CREATE INDEX outbox_action_selection_id ON outbox_action_selection (id);

CREATE TRIGGER outbox_on_delete AFTER DELETE ON outbox_tasks WHEN OLD.last_error IS NOT NULL
BEGIN
    DELETE FROM outbox_tries WHERE seq = OLD.seq;
END;

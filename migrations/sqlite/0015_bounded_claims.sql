-- Lets claims change a queue's ordering in steps, rotate through the parked jobs of a key, and count the running jobs of a key
-- without their rows. See "Changing the ordering" and "Limits per key" in docs/internals/claim-protocol.md.

-- While ordering is being turned off: the last row of outbox_blocked_keys that has been unblocked.
ALTER TABLE outbox_queues ADD COLUMN unblock_after_rowid INTEGER;
-- While ordering is being turned on: the last row of outbox_tasks that has been checked for a retry.
ALTER TABLE outbox_queues ADD COLUMN block_after_due_at INTEGER;
ALTER TABLE outbox_queues ADD COLUMN block_after_seq INTEGER;
-- Earlier releases left keys blocked when ordering was turned off, and a limit per key then gave their parked jobs no turn.
UPDATE outbox_queues SET unblock_after_rowid = 0 WHERE ordered = 0;

-- Under max_in_flight_per_key, a key's parked jobs start in rounds. These are the seqs at which the current round continues and ends.
ALTER TABLE outbox_blocked_keys ADD COLUMN round_from INTEGER;
ALTER TABLE outbox_blocked_keys ADD COLUMN round_to INTEGER;

-- The key under which max_in_flight_per_key counts a job of an unordered queue.
ALTER TABLE outbox_claims ADD COLUMN slot_key_type TEXT;
ALTER TABLE outbox_claims ADD COLUMN slot_key_id TEXT;

-- The running jobs with their keys. Earlier releases do not store the key in the claim, so the job's row is the fallback.
CREATE VIEW _outbox_job_slots (queue, aggregate_type, aggregate_id, job_id, claimed_at) AS
    SELECT c.queue, coalesce(slot_key_type, t.aggregate_type), coalesce(slot_key_id, t.aggregate_id), job_id, claimed_at
    FROM outbox_claims AS c LEFT JOIN outbox_tasks AS t ON t.seq = c.seq_from
    WHERE job_id IS NOT NULL AND coalesce(slot_key_type, t.aggregate_type) <> 'outbox-job';

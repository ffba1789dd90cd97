-- Makes the search for a key's parked rows start earlier, at row ?4. Every parked row must have seq >=
-- follow_from and seq > hold_after. A row that precedes its key's running job unblocks the key. The job's
-- claim still makes the key wait.
UPDATE outbox_blocked_keys SET follow_from = ?4, hold_after = min(hold_after, ?4 - 1), released = released OR ?4 <= hold_after
WHERE queue = ?1 AND aggregate_type = ?2 AND aggregate_id = ?3 AND follow_from >= ?4

-- Unblocks the keys of queue ?1 whose rowids lie after ?2 and up to ?3.
UPDATE outbox_blocked_keys SET released = 1, hold_after = min(hold_after, follow_from - 1)
WHERE rowid > ?2 AND rowid <= ?3 AND +queue = ?1 AND NOT released

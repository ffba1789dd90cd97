-- Makes each job of the claims ?1 to ?2 the blocking event of its key. Claims visit unblocked keys in the
-- order of `since`, so updating it makes the keys take turns.
INSERT INTO outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, follow_from, reason, since)
SELECT queue, key_type, key_id, seq_from, seq_from, 'no answer yet', claimed_at
FROM outbox_claims WHERE token BETWEEN ?1 AND ?2 AND +key_id IS NOT NULL
ON CONFLICT (queue, aggregate_type, aggregate_id) DO UPDATE SET
    hold_after = excluded.hold_after, follow_from = excluded.follow_from, released = 0,
    since = CASE WHEN hold_after = excluded.hold_after THEN since ELSE excluded.since END

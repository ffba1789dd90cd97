-- Lists a key whose parked jobs start at seq ?4. A new entry goes behind all others, even if the clock ?5 was set back.
-- Its round continues at seq ?6 and ends at ?7. If those are NULL, a round begins with the rows that exist now.
INSERT INTO outbox_blocked_keys (queue, aggregate_type, aggregate_id, hold_after, released, follow_from, since, round_from, round_to)
VALUES (?1, ?2, ?3, ?4 - 1, 1, ?4,
    max(?5, coalesce((SELECT max(since) FROM outbox_blocked_keys INDEXED BY outbox_released WHERE queue = ?1 AND released = 1), 0)),
    coalesce(?6, ?4), coalesce(?7, (SELECT max(seq) FROM outbox_tasks)))
ON CONFLICT (queue, aggregate_type, aggregate_id) DO UPDATE SET
    hold_after = min(hold_after, ?4 - 1), released = 1, follow_from = min(follow_from, ?4)

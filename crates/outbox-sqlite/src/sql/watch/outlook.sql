-- Tells which kinds of work queue ?1 has at time ?2, with one index lookup for each. ?3 is whether the claimer
-- keeps keys in order, and ?4 is its job policy, if any.
SELECT ?4 IS NULL OR job_policy IS ?4,
    ordered IS ?3 AND iif(?3, block_after_seq, unblock_after_rowid) IS NULL,
    paused,
    iif(held_until > ?2, held_until, NULL),
    EXISTS (SELECT 1 FROM outbox_tasks INDEXED BY outbox_put_back
            WHERE queue = ?1 AND status = 'PENDING' AND settled_at IS NOT NULL)
        OR iif(?3,
            EXISTS (SELECT 1 FROM outbox_blocked_keys INDEXED BY outbox_released WHERE queue = ?1 AND released = 1),
            EXISTS (SELECT 1 FROM outbox_blocked_keys WHERE queue = ?1)),
    EXISTS (SELECT 1 FROM outbox_tasks INDEXED BY outbox_ready
            WHERE queue = ?1 AND settled_at IS NULL AND available_at IS NULL),
    (SELECT available_at FROM outbox_tasks INDEXED BY outbox_due
     WHERE queue = ?1 AND settled_at IS NULL AND available_at < 9223372036854775807
     ORDER BY available_at LIMIT 1)
FROM outbox_queues WHERE queue = ?1

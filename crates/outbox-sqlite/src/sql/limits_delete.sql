DELETE FROM outbox_limits WHERE queue = ?1

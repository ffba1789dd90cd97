SELECT 1 FROM outbox_acked WHERE queue = ?1

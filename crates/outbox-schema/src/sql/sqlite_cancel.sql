DELETE FROM {qualifier}outbox_waiting_jobs WHERE id = ?1 RETURNING id

select setval($outbox${schema}.outbox_tasks_seq_seq$outbox$, $1)

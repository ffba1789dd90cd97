select /*escape*/(queue) as queue from {schema}.outbox_queues where not ordered

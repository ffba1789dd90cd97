select /*escape*/(queue) from {schema}.outbox_queues where held_until > clock_timestamp()

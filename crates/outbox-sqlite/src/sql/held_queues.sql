SELECT queue FROM outbox_queues WHERE held_until > ?1

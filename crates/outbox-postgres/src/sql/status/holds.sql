select /*escape*/(queue) as queue, action, is_running from {schema}.outbox_holds_v1() order by action

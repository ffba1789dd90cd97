select action from {schema}.outbox_action_events_v1(null, $1) order by action
